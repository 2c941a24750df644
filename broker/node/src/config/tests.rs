use std::io::Write;

use super::*;

struct Fixture {
    sources: Sources,
    _file: Option<tempfile::NamedTempFile>,
}

fn fixture(file: &str, variables: &[(&str, &str)], flags: &[&str]) -> Fixture {
    let temporary = (!file.is_empty()).then(|| {
        let mut temporary = tempfile::NamedTempFile::with_suffix(".properties").unwrap();
        temporary.write_all(file.as_bytes()).unwrap();
        temporary
    });
    let sources = Sources {
        file: temporary.as_ref().map(|file| file.path().to_owned()),
        variables: variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
        flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
        defaults: Vec::new(),
    };
    Fixture { sources, _file: temporary }
}

fn load(file: &str, variables: &[(&str, &str)], flags: &[&str]) -> Result<BrokerConfig, String> {
    BrokerConfig::load(&fixture(file, variables, flags).sources).map_err(|error| error.to_string())
}

#[test]
fn with_nothing_set_the_broker_is_local() {
    let config = load("", &[], &[]).unwrap();
    assert_eq!(config.node_id.0, 1);
    assert_eq!(config.listeners[0].to_string(), "PLAINTEXT://127.0.0.1:9092");
    assert_eq!(config.advertised_listeners, config.listeners);
    assert_eq!(config.inter_broker_listener, "PLAINTEXT");
    assert_eq!(config.log_dirs, [std::path::PathBuf::from("./ottla-data")]);
    assert_eq!(config.http.as_ref().unwrap().to_string(), "HTTP://127.0.0.1:9644");
    assert!(config.warnings().is_empty());
    assert_eq!(config.net.send_buffer_bytes, None);
}

#[test]
fn precedence_is_flags_ottla_variables_kafka_variables_file() {
    let file = "num.partitions=1\nmin.insync.replicas=1\nmessage.max.bytes=1\ndefault.replication.factor=1\n";
    let variables = [
        ("KAFKA_MIN_INSYNC_REPLICAS", "2"),
        ("KAFKA_MESSAGE_MAX_BYTES", "2"),
        ("KAFKA_DEFAULT_REPLICATION_FACTOR", "2"),
        ("OTTLA_MESSAGE_MAX_BYTES", "3"),
        ("OTTLA_DEFAULT_REPLICATION_FACTOR", "3"),
    ];
    let config = load(file, &variables, &["default.replication.factor=4"]).unwrap();
    let keys = ["num.partitions", "min.insync.replicas", "message.max.bytes", "default.replication.factor"];
    assert_eq!(keys.map(|key| config.settings.text(key)), ["1", "2", "3", "4"]);
    assert_eq!(*config.settings.origin("default.replication.factor"), Origin::Flag);
    assert_eq!(
        config.settings.origin("message.max.bytes").to_string(),
        "environment variable OTTLA_MESSAGE_MAX_BYTES"
    );
}

#[test]
fn an_error_in_the_file_names_file_and_line() {
    let fixture = fixture("# comment\n\nnum.partitons=3\n", &[], &[]);
    let path = fixture.sources.file.clone().unwrap();
    let error = BrokerConfig::load(&fixture.sources).unwrap_err().to_string();
    let expected =
        format!("{}:3: unknown setting \"num.partitons\"; did you mean \"num.partitions\"?", path.display());
    assert_eq!(error, expected);
}

#[test]
fn bad_values_report_their_origin() {
    assert_eq!(load("", &[], &["num.partitions=many"]).unwrap_err().split(": ").next(), Some("command line"));
    let error = load("", &[("OTTLA_NODE_ID", "-3")], &[]).unwrap_err();
    assert!(error.starts_with("environment variable OTTLA_NODE_ID: node.id=-3: "), "{error}");
    assert_eq!(
        load("", &[], &["novalue"]).unwrap_err(),
        "command line: \"novalue\" is not of the form key=value"
    );
    let missing = Sources { file: Some("/does/not/exist.properties".into()), ..Sources::default() };
    let error = BrokerConfig::load(&missing).unwrap_err().to_string();
    assert!(error.starts_with("/does/not/exist.properties:1: cannot read the file"), "{error}");
}

#[test]
fn a_topic_setting_suggests_its_broker_synonym() {
    let error = load("", &[], &["segment.bytes=1048576"]).unwrap_err();
    assert_eq!(error, "command line: unknown setting \"segment.bytes\"; did you mean \"log.segment.bytes\"?");
}

#[test]
fn typed_fields_hold_the_configured_value_or_the_default() {
    let config = load("", &[], &["offsets.commit.timeout.ms=70", "delete.topic.enable=FALSE"]).unwrap();
    assert_eq!(config.offsets_commit_timeout.as_millis(), 70);
    assert!(!config.delete_topics && config.auto_create_topics);
    assert_eq!(config.fetch_max_bytes, 57_671_680);
}

#[test]
fn the_last_duplicate_key_wins() {
    assert_eq!(
        load("num.partitions=1\nnum.partitions=2\n", &[], &[]).unwrap().settings.text("num.partitions"),
        "2"
    );
}

#[test]
fn a_usual_single_node_file_of_kafka_is_understood() {
    let file = "process.roles=broker,controller\nnode.id=7\ncontroller.listener.names=CONTROLLER\n\
                listeners=PLAINTEXT://:9092,CONTROLLER://:9093\nadvertised.listeners=PLAINTEXT://example:9092\n\
                listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
                num.io.threads=8\nlog.dirs=/a, /b\nsocket.send.buffer.bytes=102400\n";
    let config = load(file, &[], &[]).unwrap();
    assert_eq!(config.node_id.0, 7);
    assert_eq!(config.listeners.len(), 2);
    assert_eq!(config.advertised_listeners.len(), 1);
    assert_eq!(config.advertised_listeners[0].host, "example");
    assert_eq!(config.log_dirs.len(), 2);
    assert_eq!(config.net.send_buffer_bytes, Some(102_400));
    assert!(config.warnings()[0].starts_with("num.io.threads is set"));
}

#[test]
fn invalid_configurations_are_rejected() {
    for (flags, reason) in [
        (&["node.id=1", "broker.id=2"][..], "must be the same as node.id"),
        (&["listener.security.protocol.map=PLAINTEXT:TLS"], "is not a security protocol"),
        (&["listener.name.other.ssl.client.auth=required"], "no listener is named OTHER"),
        (&["listener.name.plaintext.ssl.client.auth=always"], "must be one of"),
        (&["listeners=EXTERNAL://:1"], "has no protocol"),
        (&["advertised.listeners=OTHER://h:1"], "not the name of a listener"),
        (&["controller.listener.names=PLAINTEXT"], "clients need one"),
        (&["inter.broker.listener.name=X"], "is not the name"),
        (&["log.dirs=/a,/a"], "occurs twice"),
        (&["max.connections.per.ip.overrides=127.0.0.1"], "address:limit"),
        (&["ottla.log.format=xml"], "must be one of text, json"),
        (&["ottla.network.in.flight.max=0"], "must be between 1 and 10000"),
        (&["ottla.http.listener=9644"], "is not of the form host:port"),
    ] {
        let error = load("", &[], flags).unwrap_err();
        assert!(error.contains(reason), "{flags:?}: {error}");
        assert!(!error.contains('\n'));
    }
}

#[tokio::test]
async fn port_zero_becomes_the_port_listened_on() {
    let config =
        load("", &[], &["listeners=A://127.0.0.1:0", "listener.security.protocol.map=A:PLAINTEXT"]).unwrap();
    let bound = [crate::network::BoundListener::bind("A", "127.0.0.1", 0, 1).unwrap()];
    let config = config.with_bound_ports(&bound);
    assert_eq!(config.listeners[0].port, bound[0].address().port());
    assert_eq!(config.advertised_listeners, config.listeners);
}

#[test]
fn an_unused_setting_is_reported_with_its_origin() {
    let config = load("", &[], &["num.io.threads=8"]).unwrap();
    assert_eq!(config.warnings(), ["num.io.threads is set (command line) and has no effect"]);
}

#[test]
fn limits_reach_the_network_layer() {
    let flags = [
        "max.connections.per.ip=5",
        "max.connections.per.ip.overrides=127.0.0.1:9",
        "connections.max.idle.ms=-1",
        "queued.max.request.bytes=1000000",
        "ottla.http.listener=",
    ];
    let config = load("", &[], &flags).unwrap();
    assert_eq!(config.net.max_connections_per_ip, 5);
    assert_eq!(config.net.max_connections_per_ip_overrides.values().collect::<Vec<_>>(), [&9]);
    assert_eq!(config.net.idle_timeout, None);
    assert_eq!(config.net.request_memory_bytes, 1_000_000);
    assert_eq!(config.http, None);
}

#[test]
fn a_listener_prefix_overrides_the_brokers_value_from_any_source() {
    let file = "listeners=SASL_SSL://:1,SSL://:2\nssl.keystore.location=/all\n\
                listener.name.sasl_ssl.ssl.keystore.location=/file\n\
                listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=secret\n";
    let variables = [("KAFKA_LISTENER_NAME_SASL_SSL_SSL_KEYSTORE_LOCATION", "/variable")];
    let config = load(file, &variables, &["sasl.enabled.mechanisms=PLAIN"]).unwrap();
    let location = |name| config.settings.for_listener(name).explicit_value("ssl.keystore.location");
    assert_eq!([location("SASL_SSL"), location("SSL")], [Some("/variable"), Some("/all")]);
    assert!(config.protocol_of("SASL_SSL").uses_sasl());

    let scram = config.settings.for_listener("SASL_SSL").for_mechanism("SCRAM-SHA-512");
    assert_eq!(scram.explicit_value("sasl.jaas.config"), Some("secret"));
    let error = scram.problem("sasl.jaas.config", "is wrong").to_string();
    assert!(error.ends_with(":4: listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=[hidden]: is wrong"));
}

#[test]
fn the_inter_broker_listener_is_chosen_as_in_kafka() {
    let chosen = |flags: &[&str]| {
        load("listeners=SSL://:1,PLAINTEXT://:2", &[], flags).map(|config| config.inter_broker_listener)
    };
    assert_eq!(chosen(&[]).unwrap(), "PLAINTEXT");
    assert_eq!(chosen(&["security.inter.broker.protocol=SSL"]).unwrap(), "SSL");
    let both = ["security.inter.broker.protocol=SSL", "inter.broker.listener.name=plaintext"];
    assert!(chosen(&both).unwrap_err().contains("uses PLAINTEXT"));
}

#[test]
fn a_sasl_listener_asks_for_certificates_only_with_its_prefix() {
    use ottla_security::tls::ClientAuth;
    let file = "listeners=SSL://:1,SASL_SSL://:2\nssl.client.auth=required\nsasl.enabled.mechanisms=PLAIN";
    let client_auth = |flags: &[&str]| {
        let listeners = load(file, &[], flags).unwrap().tls.listeners;
        assert!(listeners["SASL_SSL"].principals.is_none());
        ["SSL", "SASL_SSL"].map(|name| listeners[name].client_auth)
    };
    assert_eq!(client_auth(&[]), [ClientAuth::Required, ClientAuth::None]);
    let prefixed = ["listener.name.sasl_ssl.ssl.client.auth=requested"];
    assert_eq!(client_auth(&prefixed), [ClientAuth::Required, ClientAuth::Requested]);
}

#[test]
fn the_quorum_is_on_the_listener_that_its_settings_name() {
    use NodeRole::{Broker, Combined, Controller};
    const BOTH: &str = "PLAINTEXT://a:9092,C://a:9093";
    for (roles, listeners, quorum, role, address) in [
        ("broker,controller", BOTH, "voters=1@x:9093,2@b:9093", Combined, Some("x:9093")),
        ("broker,controller", BOTH, "voters=1@a:9092,2@b:9092", Combined, None),
        ("broker,controller", BOTH, "voters=2@b:9092", Combined, None),
        ("broker,controller", BOTH, "bootstrap.servers=all:9092", Combined, None),
        ("broker,controller", BOTH, "bootstrap.servers=C://b:9193", Combined, Some("a:9093")),
        ("controller", "C://:9093", "bootstrap.servers=localhost:9093", Controller, Some("localhost:9093")),
        ("broker", "PLAINTEXT://a:9092", "voters=2@b:9092", Broker, None),
        ("broker", "PLAINTEXT://a:9092", "bootstrap.servers=a:9092,b:9092", Combined, None),
    ] {
        let file = format!(
            "process.roles={roles}\nlisteners={listeners}\ncontroller.quorum.{quorum}\ncontroller.listener.names=C"
        );
        let config = load(&file, &[], &[]).unwrap();
        assert_eq!(
            (config.role(), config.endpoint("C").map(Endpoint::address).as_deref()),
            (role, address),
            "{file}"
        );
    }
}

#[test]
fn listeners_follow_from_the_addresses_of_images_and_old_files() {
    let advertised = ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://k:1");
    for (variables, file, bound, address) in [
        (&[advertised][..], "", "127.0.0.1:9092", "k:1"),
        (&[advertised, ("KAFKA_ZOOKEEPER_CONNECT", "z")], "", "0.0.0.0:1", "k:1"),
        (&[("KAFKA_ADVERTISED_HOST_NAME", "k"), ("KAFKA_ADVERTISED_PORT", "1")], "", ":9092", "k:1"),
        (&[], "port=2\nadvertised.host.name=k", ":2", "k:2"),
        (&[], "zookeeper.connect=z\nadvertised.listeners=PLAINTEXT://k:1", ":9092", "k:1"),
    ] {
        let config = load(file, variables, &[]).unwrap();
        assert_eq!(
            [&config.listeners[0], &config.advertised_listeners[0]].map(Endpoint::address),
            [bound, address]
        );
    }
}

#[test]
fn brokers_stop_together_except_on_kubernetes() {
    let pod = [("KUBERNETES_SERVICE_HOST", "10.0.0.1")];
    assert!(load("", &[], &[]).unwrap().stops_together && !load("", &pod, &[]).unwrap().stops_together);
    assert!(load("", &pod, &["ottla.shutdown.together=true"]).unwrap().stops_together);
}
