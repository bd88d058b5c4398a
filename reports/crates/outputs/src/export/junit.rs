//! JUnit XML, in the form that Jenkins, GitLab and Maven's Surefire read.

use std::fmt::Write as _;

#[derive(Debug)]
pub struct TestSuite {
    pub name: String,
    pub cases: Vec<TestCase>,
    /// What the suite says beside its cases.
    pub output: String,
}

/// A CI server follows a case from job to job by its class and its name, so neither may contain a result.
#[derive(Debug)]
pub struct TestCase {
    /// Jenkins reads what stands before its last dot as a package, so it is no text of a user's.
    pub class: &'static str,
    pub name: String,
    pub status: Status,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Passed,
    Failure,
    /// The case could not be measured.
    Error,
    /// The case was measured, and is proven neither way.
    Skipped,
}

/// Every time is 0. A case takes no time of its own, and some readers need the attribute.
pub fn document(suites: &[TestSuite]) -> String {
    let mut out = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites name=\"queuebench\">\n".to_owned();
    for suite in suites {
        let count = |status: Status| suite.cases.iter().filter(|case| case.status == status).count();
        let _ = writeln!(
            out,
            r#"  <testsuite name="{}" tests="{}" failures="{}" errors="{}" skipped="{}" time="0">"#,
            escape(&suite.name),
            suite.cases.len(),
            count(Status::Failure),
            count(Status::Error),
            count(Status::Skipped),
        );
        for case in &suite.cases {
            push_case(&mut out, case);
        }
        let _ = writeln!(out, "    <system-out>{}</system-out>\n  </testsuite>", escape(&suite.output));
    }
    out + "</testsuites>\n"
}

fn push_case(out: &mut String, case: &TestCase) {
    let message = escape(&case.message);
    // Some servers show only the attribute, and others only the text. Surefire takes a failure without a type for a success.
    let element = |tag: &str| format!(r#"<{tag} type="{tag}" message="{message}">{message}</{tag}>"#);
    let result = match case.status {
        Status::Passed => format!("<system-out>{message}</system-out>"),
        Status::Failure => element("failure"),
        Status::Error => element("error"),
        Status::Skipped => element("skipped"),
    };
    let _ =
        writeln!(out, r#"    <testcase classname="{}" name="{}" time="0">"#, case.class, escape(&case.name));
    let _ = writeln!(out, "      {result}\n    </testcase>");
}

fn escape(text: &str) -> String {
    // Jenkins and GitLab take `[[ATTACHMENT|path]]` as an order to publish that file.
    crate::xml::escape(&text.replace("[[ATTACHMENT|", "[[ATTACHMENT |"))
}

#[cfg(test)]
mod tests {
    use pretty_assertions::assert_eq;

    use super::*;

    #[test]
    fn any_text_stays_text() {
        assert_eq!(escape("a<b & \"c\"]]>\n\tµ"), "a&lt;b &amp; &quot;c&quot;]]&gt;&#10;&#9;µ");
        assert_eq!(escape("\0\u{1b}\r\u{85}\u{fffe}\u{ffff}"), "\u{fffd}".repeat(6));
        assert_eq!(escape("[[ATTACHMENT|notes.txt]]"), "[[ATTACHMENT |notes.txt]]");
    }

    #[test]
    fn a_suite_counts_its_cases_and_only_a_pass_has_no_mark() {
        let case = |status| TestCase { class: "a.b", name: "<".to_owned(), status, message: "&".to_owned() };
        let cases = [Status::Passed, Status::Failure, Status::Skipped, Status::Skipped].map(case).into();
        let text = document(&[TestSuite { name: "\"".to_owned(), cases, output: ">".to_owned() }]);
        let wanted = r#"<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="queuebench">
  <testsuite name="&quot;" tests="4" failures="1" errors="0" skipped="2" time="0">
    <testcase classname="a.b" name="&lt;" time="0">
      <system-out>&amp;</system-out>
    </testcase>
    <testcase classname="a.b" name="&lt;" time="0">
      <failure type="failure" message="&amp;">&amp;</failure>
    </testcase>
    <testcase classname="a.b" name="&lt;" time="0">
      <skipped type="skipped" message="&amp;">&amp;</skipped>
    </testcase>
    <testcase classname="a.b" name="&lt;" time="0">
      <skipped type="skipped" message="&amp;">&amp;</skipped>
    </testcase>
    <system-out>&gt;</system-out>
  </testsuite>
</testsuites>
"#;
        assert_eq!(text, wanted);
    }
}
