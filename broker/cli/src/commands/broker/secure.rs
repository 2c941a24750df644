//! `ottla broker --secure`: a single broker with TLS, SCRAM, ACLs and a generated administrator.
//!
//! The CA and the password are created once and kept in the data directory. The broker's certificate and the
//! client files are written at every start, so that they follow the listeners.

use anyhow::{Context, ensure};
use ottla_client::{Login, Mechanism, Password};
use ottla_node::config::{BrokerConfig, RawSettings, Sources, log_dirs};
use ottla_security::certificates::{CertificateAuthority, LeafRequest, Usage, Validity};
use ottla_types::scram::ScramMechanism;
use ottla_types::security::SecurityProtocol;
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder};
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

const ADMIN: &str = "admin";
const MECHANISM: Mechanism = Mechanism::Scram(ScramMechanism::Sha512);
const CA_LIFETIME: Duration = Duration::from_hours(10 * 365 * 24);
const CERTIFICATE_LIFETIME: Duration = Duration::from_hours(2 * 365 * 24);

const CA_CERTIFICATE: &str = "ca.crt";
const CA_KEY: &str = "ca.key";
const KEYSTORE: &str = "broker.pem";
const USERS: &str = "users.properties";
const JAVA_CLIENT: &str = "client.properties";
const LIBRDKAFKA_CLIENT: &str = "librdkafka.properties";

/// Prepares the files and returns the configuration that uses them. The flags in `sources` take precedence.
pub(super) fn configure(mut sources: Sources) -> anyhow::Result<BrokerConfig> {
    let given = RawSettings::load(&sources)?;
    let dirs = log_dirs(&given)?;
    ottla_server::check_dirs(&given, &dirs)?;
    let files = Files::create(&dirs[0])?;
    if !files.path(USERS).exists() {
        files.write(USERS, &format!("{ADMIN}={}\n", Password::generate().expose()))?;
    }
    sources.flags.splice(0..0, settings(&files));
    let mut config = BrokerConfig::load(&sources)?;
    ensure!(config.quorum.is_empty(), "--secure is for a single broker; see docs/security for clusters");
    let is_secured = |name| config.protocol_of(name) == SecurityProtocol::SaslSsl;
    let listener = config.advertised_listeners.iter().find(|listener| is_secured(&listener.name));
    let server = listener.context("--secure needs a SASL_SSL listener")?.address();
    let password = config.sasl.bootstrap_users.get(ADMIN).cloned();
    let password =
        password.with_context(|| format!("{} has no user {ADMIN}", files.path(USERS).display()))?;

    write_certificate(&files, &config)?;
    write_client_files(&files, &server, &Login { mechanism: MECHANISM, user: ADMIN.to_owned(), password })?;
    config.usage_hint = Some(usage_hint(&files, &server));
    Ok(config)
}

fn settings(files: &Files) -> [String; 7] {
    [
        "listeners=SASL_SSL://127.0.0.1:9092".to_owned(),
        "sasl.enabled.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256".to_owned(),
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
        format!("super.users=User:{ADMIN}"),
        "ssl.keystore.type=PEM".to_owned(),
        format!("ssl.keystore.location={}", files.path(KEYSTORE).display()),
        format!("ottla.scram.bootstrap.users.file={}", files.path(USERS).display()),
    ]
}

fn write_certificate(files: &Files, config: &BrokerConfig) -> anyhow::Result<()> {
    let now = SystemTime::now();
    if !files.path(CA_CERTIFICATE).exists() {
        let authority =
            CertificateAuthority::generate("Ottla local CA", Validity::starting(now, CA_LIFETIME))?;
        files.write(CA_KEY, &authority.key_pem())?;
        files.write(CA_CERTIFICATE, authority.certificate_pem())?;
    }
    let authority = CertificateAuthority::from_pem(&files.read(CA_CERTIFICATE)?, &files.read(CA_KEY)?)?;
    let advertised = config.advertised_listeners.iter().map(|listener| listener.host.as_str());
    let names: BTreeSet<_> = advertised.chain(["localhost", "127.0.0.1", "::1"]).collect();
    let issued = authority.issue(&LeafRequest {
        common_name: "ottla",
        organization: None,
        names: &names.into_iter().map(str::to_owned).collect::<Vec<_>>(),
        usage: Usage::Server,
        validity: Validity::starting(now, CERTIFICATE_LIFETIME),
    })?;
    files.write(KEYSTORE, &(issued.key_pem + &issued.certificate_pem))
}

fn write_client_files(files: &Files, server: &str, login: &Login) -> anyhow::Result<()> {
    let common =
        format!("bootstrap.servers={server}\nsecurity.protocol=SASL_SSL\nsasl.mechanism={MECHANISM}\n");
    let ca = files.path(CA_CERTIFICATE);
    let (ca, password) = (ca.display(), login.password.expose());
    let java = format!(
        "sasl.jaas.config={}\nssl.truststore.type=PEM\nssl.truststore.location={ca}\n",
        login.jaas_config()
    );
    files.write(JAVA_CLIENT, &(common.clone() + &java.replace('\\', "\\\\")))?;
    let librdkafka = format!("sasl.username={ADMIN}\nsasl.password={password}\nssl.ca.location={ca}\n");
    files.write(LIBRDKAFKA_CLIENT, &(common + &librdkafka))
}

fn usage_hint(files: &Files, server: &str) -> String {
    let (java, librdkafka) = (files.path(JAVA_CLIENT), files.path(LIBRDKAFKA_CLIENT));
    let (java, librdkafka, users) =
        (java.display(), librdkafka.display(), files.path(USERS).display().to_string());
    format!(
        "Clients need TLS and a password. Try it as the user {ADMIN}:

  export OTTLA_BOOTSTRAP={server} OTTLA_COMMAND_CONFIG='{java}'
  ottla topic create orders
  ottla user create alice
  echo hello | kcat -F '{librdkafka}' -P -t orders
  kafka-topics.sh --bootstrap-server {server} --command-config \"$OTTLA_COMMAND_CONFIG\" --list

The password for the console is in {users}.
"
    )
}

/// The directory of the generated files, which only its owner can enter.
struct Files(PathBuf);

impl Files {
    fn create(data_dir: &Path) -> anyhow::Result<Self> {
        let directory = data_dir.join("security");
        let create = || {
            fs::create_dir_all(data_dir)?;
            DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
            directory.canonicalize()
        };
        create().map(Self).with_context(|| format!("cannot create {}", directory.display()))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    fn read(&self, name: &str) -> anyhow::Result<Vec<u8>> {
        fs::read(self.path(name)).with_context(|| format!("cannot read {}", self.path(name).display()))
    }

    /// Replaces the file atomically, so that a crash cannot leave half a key or password behind.
    fn write(&self, name: &str, text: &str) -> anyhow::Result<()> {
        let (path, temporary) = (self.path(name), self.path(&format!("{name}.tmp")));
        let write = || {
            let mut file =
                fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&temporary, &path)
        };
        write().with_context(|| format!("cannot write {}", path.display()))
    }
}
