//! Names the processor. On arm64 the kernel gives only the numbers of its maker and its design.

use procfs::CpuInfo;

/// By `CPU implementer`.
const MAKERS: [(&str, &str); 9] = [
    ("0x41", "Arm"),
    ("0x43", "Cavium"),
    ("0x46", "Fujitsu"),
    ("0x48", "HiSilicon"),
    ("0x4e", "NVIDIA"),
    ("0x51", "Qualcomm"),
    ("0x61", "Apple"),
    ("0x6d", "Microsoft"),
    ("0xc0", "Ampere"),
];
/// Arm's own designs, by `CPU part`.
const DESIGNS: [(&str, &str); 10] = [
    ("0xd03", "Cortex-A53"),
    ("0xd05", "Cortex-A55"),
    ("0xd08", "Cortex-A72"),
    ("0xd0b", "Cortex-A76"),
    ("0xd0c", "Neoverse-N1"),
    ("0xd40", "Neoverse-V1"),
    ("0xd49", "Neoverse-N2"),
    ("0xd4f", "Neoverse-V2"),
    ("0xd84", "Neoverse-V3"),
    ("0xd8e", "Neoverse-N3"),
];

pub(super) fn from_cpu_info(cpu: &CpuInfo) -> Option<String> {
    of_arm(cpu).or_else(|| cpu.model_name(0).map(str::to_owned))
}

fn of_arm(cpu: &CpuInfo) -> Option<String> {
    let (maker, part) = (cpu.get_field(0, "CPU implementer")?, cpu.get_field(0, "CPU part")?);
    let name =
        |known: &[(&str, &'static str)], number: &str| known.iter().find(|it| it.0 == number).map(|it| it.1);
    Some(match (name(&MAKERS, maker), name(&DESIGNS, part)) {
        (Some("Arm"), Some(design)) => format!("Arm {design}"),
        (Some(maker), _) => format!("{maker} arm64, part {part}"),
        (None, _) => format!("arm64, implementer {maker}, part {part}"),
    })
}

#[cfg(test)]
mod tests {
    use procfs::FromBufRead as _;

    use super::*;

    #[test]
    fn a_processor_without_a_model_name_is_named_by_its_numbers() {
        let name = |lines| {
            from_cpu_info(&CpuInfo::from_buf_read(format!("processor\t: 0\n{lines}\n\n").as_bytes()).unwrap())
        };
        assert_eq!(name("CPU implementer\t: 0x41\nCPU part\t: 0xd4f").unwrap(), "Arm Neoverse-V2");
        assert_eq!(name("CPU implementer\t: 0x61\nCPU part\t: 0x000").unwrap(), "Apple arm64, part 0x000");
        assert_eq!(name("model name\t: AMD EPYC").unwrap(), "AMD EPYC");
    }
}
