use super::*;

#[test]
fn every_variable_of_the_interface_is_honoured() {
    let env = Env::from_pairs(&[
        ("API_PORT", "1001"),
        ("INGEST_PORT", "1002"),
        ("PROCESSOR_PORT", "1003"),
        ("PROCESSOR_WORKERS", "7"),
        ("PROCESSOR_URL", "http://p:1"),
        ("INGEST_URL", "http://i:2"),
        ("QUEUE_SIZE", "50"),
        ("QUEUE_TYPE", "composite"),
        ("NATS_URL", "nats://n:3"),
        ("KAFKA_BROKERS", "a:1,b:2"),
        ("KAFKA_TOPIC", "t"),
        ("KAFKA_CONSUMER_GROUP", "g"),
        ("COMPOSITE_PROVIDERS", "memory, nats"),
        ("COMPOSITE_STRATEGY", "best-effort"),
    ]);
    let settings = Settings::load(None, &env).unwrap();
    assert_eq!(settings.gateway.server.port, 1001);
    assert_eq!(settings.ingest.server.port, 1002);
    assert_eq!(settings.processor.server.port, 1003);
    assert_eq!(settings.processor.workers, 7);
    assert_eq!(settings.gateway.processor.url, "http://p:1");
    assert_eq!(settings.ingest.processor.url, "http://p:1");
    assert_eq!(settings.grpc.processor.url, "http://p:1");
    assert_eq!(settings.gateway.ingest.url, "http://i:2");
    assert_eq!(settings.processor.queue_size, 50);
    assert_eq!(settings.processor.queue_type, "composite");
    assert_eq!(settings.processor.nats_url, "nats://n:3");
    assert_eq!(settings.processor.kafka_brokers, "a:1,b:2");
    assert_eq!(settings.processor.kafka_topic, "t");
    assert_eq!(settings.processor.kafka_consumer_group, "g");
    assert_eq!(settings.processor.composite_providers, "memory, nats");
    assert_eq!(settings.processor.composite_strategy, "best-effort");
}

#[test]
fn empty_and_non_integer_variables_leave_the_defaults() {
    let env = Env::from_pairs(&[
        ("API_PORT", ""),
        ("INGEST_PORT", "eighty"),
        ("PROCESSOR_WORKERS", "4.5"),
        ("INGEST_URL", ""),
    ]);
    let settings = Settings::load(None, &env).unwrap();
    assert_eq!(settings.gateway.server.port, 8080);
    assert_eq!(settings.ingest.server.port, 8081);
    assert_eq!(settings.processor.workers, 4);
    assert_eq!(settings.gateway.ingest.url, "http://localhost:8081");
}

#[test]
fn no_workers_and_negative_workers_are_refused() {
    for workers in ["0", "-1"] {
        let error = Settings::load(None, &Env::from_pairs(&[("PROCESSOR_WORKERS", workers)])).unwrap_err();
        assert_eq!(error.to_string(), format!("PROCESSOR_WORKERS is {workers}: a number from 1 to 1024"));
    }
}

#[test]
fn integers_out_of_range_are_refused_by_name() {
    for (name, value, wanted) in [
        ("API_PORT", "65536", "a port from 0 to 65535"),
        ("INGEST_PORT", "-1", "a port from 0 to 65535"),
        ("METRICS_PORT", "90000", "a port from 0 to 65535"),
        ("MAX_BODY_BYTES", "-1", "a non-negative number that is not too large"),
        ("PROCESSOR_WORKERS", "99999999999999999999", "a non-negative number that is not too large"),
    ] {
        let error = Settings::load(None, &Env::from_pairs(&[(name, value)])).unwrap_err();
        assert_eq!(error.to_string(), format!("{name} is {value}: {wanted}"));
    }
}

#[test]
fn a_mistyped_limit_or_host_is_refused_by_name() {
    for name in ["RATE_LIMIT_PER_S", "RATE_LIMIT_CLIENT_PER_S", "RATE_LIMIT_BURST_S"] {
        let error = Settings::load(None, &Env::from_pairs(&[(name, "1OO")])).unwrap_err().to_string();
        assert_eq!(error, format!("{name} is 1OO: a number from 0 (no limit) to 1e9"));
    }
    let error =
        Settings::load(None, &Env::from_pairs(&[("BIND_HOST", "127.0.0.1:80")])).unwrap_err().to_string();
    assert!(error.starts_with("BIND_HOST is 127.0.0.1:80: an address"), "{error}");
    let settings = Settings::load(None, &Env::from_pairs(&[("BIND_HOST", "localhost")])).unwrap();
    assert!(settings.processor.server.host.is_loopback(), "{}", settings.processor.server.host);
}

#[test]
fn every_service_listens_on_loopback_unless_a_host_is_given() {
    for (variables, wanted) in [(&[][..], "127.0.0.1"), (&[("BIND_HOST", "::")], "::")] {
        let settings = Settings::load(None, &Env::from_pairs(variables)).unwrap();
        let Settings { gateway, ingest, processor, grpc, .. } = settings;
        for server in [gateway.server, ingest.server, processor.server, grpc.http] {
            assert_eq!(server.host.to_string(), wanted);
        }
        assert!(grpc.address.ip().is_loopback());
    }
}

#[test]
fn a_program_ignores_the_variables_of_other_programs() {
    let env = Env::from_pairs(&[("PROCESSOR_WORKERS", "0"), ("GRPC_ADDR", "here"), ("API_PORT", "7")]);
    assert_eq!(Settings::load_part::<GatewayConfig>(None, &env).unwrap().server.port, 7);
    assert!(Settings::load_part::<IngestConfig>(None, &env).is_ok());
    assert!(Settings::load_part::<ProcessorConfig>(None, &env).is_err());
    assert!(Settings::load_part::<GrpcConfig>(None, &env).is_err());
}

#[test]
fn the_environment_overrides_the_file_and_unknown_keys_are_named() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("pipeline.toml");
    std::fs::write(&path, "[gateway]\nrate_limit_total_per_s = 5.0\n[gateway.server]\nport = 1\n").unwrap();
    let settings = Settings::load(Some(&path), &Env::from_pairs(&[("API_PORT", "2")])).unwrap();
    assert_eq!(settings.gateway.server.port, 2);
    assert!((settings.gateway.rate_limit_total_per_s - 5.0).abs() < f64::EPSILON);

    std::fs::write(&path, "[gateway]\nprot = 1\n").unwrap();
    let error = Settings::load(Some(&path), &Env::default()).unwrap_err().to_string();
    assert!(error.contains("prot") && error.contains("line 2"), "{error}");
}

#[test]
fn a_certificate_from_the_environment_keeps_the_tls_port_of_the_file() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("pipeline.toml");
    std::fs::write(&path, "[gateway.tls]\nport = 9443\ncertificates = 'old'\nkey = 'old'\n").unwrap();
    let env = Env::from_pairs(&[("API_TLS_CERT", "new"), ("API_TLS_KEY", "new")]);
    let tls = Settings::load(Some(&path), &env).unwrap().gateway.tls.unwrap();
    assert_eq!((tls.port, tls.key), (9443, "new".into()));
}

#[test]
fn deadlines_grow_from_the_inside_out() {
    let settings = Settings::default();
    assert!(settings.processor.publish_timeout() < settings.ingest.processor.timeout());
    assert!(settings.ingest.processor.timeout() < settings.gateway.ingest.timeout());
    assert!(settings.processor.publish_timeout() < settings.gateway.processor.timeout());
    assert!(settings.processor.publish_timeout() < settings.grpc.processor.timeout());
}

#[test]
fn ignored_values_are_reported_with_their_fallback() {
    let env = Env::from_pairs(&[
        ("API_PORT", "2208O"),
        ("QUEUE_SIZE", "10k"),
        ("VALIDATE_MESSAGES", "ja"),
        ("METRICS_PORT", "x"),
        ("RATE_LIMIT_PERS", "5"),
        ("PATH", "/bin"),
        ("MAX_IN_FLIGHT", "7"),
    ]);
    Settings::load(None, &env).unwrap();
    let warnings = env.warnings(&Settings::names());
    assert_eq!(
        warnings[..],
        [
            "API_PORT is `2208O`, which is not a whole number: using 8080",
            "METRICS_PORT is `x`, which is not a whole number: using none",
            "VALIDATE_MESSAGES is `ja`, which is not true or false: using false",
            "QUEUE_SIZE is `10k`, which is not a whole number: using 1000",
            "VALIDATE_MESSAGES is `ja`, which is not true or false: using false",
            "RATE_LIMIT_PERS is not a known variable: did you mean RATE_LIMIT_PER_S?",
        ]
    );
}

#[test]
fn file_errors_give_the_position_but_not_the_content() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("pipeline.toml");
    for line in ["bearer_token = 1234567", "bearer_token = \"1234567", "metrics_port = \"1234567\""] {
        std::fs::write(&path, format!("[gateway]\n{line}\n")).unwrap();
        let error = Settings::load(Some(&path), &Env::default()).unwrap_err().to_string();
        assert!(error.contains("line 2") && !error.contains("1234567"), "{error}");
    }
}

#[test]
fn debug_output_hides_secrets() {
    let env = Env::from_pairs(&[("NATS_URL", "nats://me:hunter2@n:3"), ("KAFKA_SASL_PASSWORD", "hunter2")]);
    let mut settings = Settings::default();
    settings.gateway.bearer_token = Some("hunter2".to_owned());
    settings.grpc.bearer_token = Some("hunter2".to_owned());
    settings.processor.nats_url = "nats://me:hunter2@n:3".to_owned();
    let guard = crate::guard::Guard::new(settings.gateway.guard());
    let shown = format!("{env:?} {settings:?} {guard:?}");
    assert!(!shown.contains("hunter2") && shown.contains("@n:3"), "{shown}");
}
