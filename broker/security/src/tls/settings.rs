//! The `ssl.*` settings that brokers and clients have in common, and the files that they name.

use super::TlsError;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::ServerName;
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};
use std::fmt;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(super) const KEYSTORE: &str = "ssl.keystore.location";
pub(super) const TRUSTSTORE: &str = "ssl.truststore.location";
pub(super) const INLINE_KEY: &str = "ssl.keystore.key";
pub(super) const INLINE_CHAIN: &str = "ssl.keystore.certificate.chain";
pub(super) const INLINE_TRUSTED: &str = "ssl.truststore.certificates";
/// The setting with the path of a listener's revocation lists.
pub const REVOCATION_LISTS: &str = "ottla.tls.crl.location";

/// The largest store that is read. A bundle of all public CAs has 200 KiB.
const STORE_BYTES_MAX: u64 = 16 << 20;
/// The largest file of revocation lists, which has about 100,000 entries. Decoding takes ten times as much memory.
const LISTS_BYTES_MAX: u64 = 4 << 20;

#[derive(Clone)]
enum Source {
    Path(PathBuf),
    Inline(String),
}

/// The location of a key store or trust store.
#[derive(Clone)]
pub(super) struct Store {
    /// The setting that errors refer to.
    pub(super) key: &'static str,
    source: Source,
    pub(super) password: String,
}

#[derive(Clone)]
pub struct TlsSettings {
    pub(super) keystore: Option<Store>,
    pub(super) truststore: Option<Store>,
    revocation_lists: Option<Store>,
    pub(super) key_password: Option<String>,
    pub(super) versions: Vec<&'static SupportedProtocolVersion>,
    pub(super) provider: Arc<CryptoProvider>,
    pub(super) verifies_host_name: bool,
    pub(super) name_for_addresses: Option<ServerName<'static>>,
}

impl fmt::Debug for TlsSettings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("TlsSettings").field("versions", &self.versions).finish_non_exhaustive()
    }
}

/// The undecoded bytes of the stores; `None` for a store that is not configured.
#[derive(Clone, PartialEq, Eq)]
pub struct StoreContents {
    pub keystore: Option<Vec<u8>>,
    pub truststore: Option<Vec<u8>>,
}

impl TlsSettings {
    /// Parses the settings that `configured` returns. It returns `None` for a key that is not set.
    pub fn parse(configured: &dyn Fn(&'static str) -> Option<String>) -> Result<Self, TlsError> {
        let get = |key| configured(key).filter(|value| !value.is_empty());
        refuse_unsupported(&get)?;
        let inline_keystore = match (get(INLINE_KEY), get(INLINE_CHAIN)) {
            (Some(key), Some(chain)) => Some((INLINE_KEY, format!("{key}\n{chain}"))),
            (Some(_), None) => return Err(TlsError::new(INLINE_KEY, format!("needs {INLINE_CHAIN}"))),
            (None, Some(_)) => return Err(TlsError::new(INLINE_CHAIN, format!("needs {INLINE_KEY}"))),
            (None, None) => None,
        };
        let inline_truststore = get(INLINE_TRUSTED).map(|pem| (INLINE_TRUSTED, pem));
        let versions = versions(get("ssl.enabled.protocols"), get("ssl.protocol"))?;
        Ok(Self {
            keystore: store(KEYSTORE, get(KEYSTORE), inline_keystore, get("ssl.keystore.password"))?,
            truststore: store(
                TRUSTSTORE,
                get(TRUSTSTORE),
                inline_truststore,
                get("ssl.truststore.password"),
            )?,
            revocation_lists: None,
            key_password: get("ssl.key.password"),
            provider: Arc::new(provider(get("ssl.cipher.suites"), &versions)?),
            versions,
            name_for_addresses: None,
            verifies_host_name: verifies_host_name(configured("ssl.endpoint.identification.algorithm"))?,
        })
    }

    /// Settings that trust the CAs in `trusted`. `identity` is a certificate chain and its key.
    pub fn from_pem(trusted: &[u8], identity: Option<(&[u8], &[u8])>) -> Result<Self, TlsError> {
        // The line break keeps an empty bundle from counting as unset, which would trust the system's CAs.
        let text = |pem: &[u8]| String::from_utf8_lossy(pem).into_owned() + "\n";
        Self::parse(&|key| match key {
            INLINE_TRUSTED => Some(text(trusted)),
            INLINE_CHAIN => Some(text(identity?.0)),
            INLINE_KEY => Some(text(identity?.1)),
            _ => None,
        })
    }

    /// Also accepts a certificate for `host` from a server that is reached by its IP address. This suits the
    /// addresses behind a headless Service, which no certificate lists.
    #[must_use]
    pub fn with_name_for_addresses(self, host: &str) -> Self {
        Self { name_for_addresses: ServerName::try_from(host.to_owned()).ok(), ..self }
    }

    /// Adds the value of [`REVOCATION_LISTS`], which only brokers have.
    pub fn with_revocation_lists(self, path: Option<&str>) -> Result<Self, TlsError> {
        let path = path.filter(|path| !path.is_empty()).map(str::to_owned);
        Ok(Self { revocation_lists: store(REVOCATION_LISTS, path, None, None)?, ..self })
    }

    #[must_use]
    pub const fn has_revocation_lists(&self) -> bool {
        self.revocation_lists.is_some()
    }

    #[must_use]
    pub const fn has_truststore(&self) -> bool {
        self.truststore.is_some()
    }

    #[must_use]
    pub const fn verifies_host_name(&self) -> bool {
        self.verifies_host_name
    }

    /// Reads both stores. A directory is read as a mounted Kubernetes TLS Secret.
    pub fn read(&self) -> Result<StoreContents, TlsError> {
        Ok(StoreContents { keystore: self.read_keystore()?, truststore: self.read_truststore()? })
    }

    pub fn read_keystore(&self) -> FileContent {
        self.keystore.as_ref().map(|store| store.read(&["tls.key", "tls.crt"], STORE_BYTES_MAX)).transpose()
    }

    pub fn read_truststore(&self) -> FileContent {
        self.truststore.as_ref().map(|store| store.read(&["ca.crt"], STORE_BYTES_MAX)).transpose()
    }

    pub fn read_revocation_lists(&self) -> FileContent {
        self.revocation_lists.as_ref().map(|store| store.read(&["ca.crl"], LISTS_BYTES_MAX)).transpose()
    }
}

/// The result of reading one store; `None` if it is not configured.
pub type FileContent = Result<Option<Vec<u8>>, TlsError>;

impl Store {
    fn read(&self, files_in_directory: &[&str], max_bytes: u64) -> Result<Vec<u8>, TlsError> {
        let read = |path: &Path| {
            read_file(path, max_bytes)
                .map_err(|error| TlsError::new(self.key, format!("cannot read {}: {error}", path.display())))
        };
        match &self.source {
            Source::Inline(pem) => Ok(pem.clone().into_bytes()),
            Source::Path(directory) if directory.is_dir() => {
                let files = files_in_directory.iter().map(|name| read(&directory.join(name)));
                Ok(files.collect::<Result<Vec<_>, _>>()?.join(&b'\n'))
            }
            Source::Path(file) => read(file),
        }
    }
}

fn read_file(path: &Path, max_bytes: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(max_bytes + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > max_bytes { Err(io::ErrorKind::FileTooLarge.into()) } else { Ok(bytes) }
}

fn store(
    location_key: &'static str,
    location: Option<String>,
    inline: Option<(&'static str, String)>,
    password: Option<String>,
) -> Result<Option<Store>, TlsError> {
    let (key, source) = match (location, inline) {
        (Some(_), Some((key, _))) => {
            return Err(TlsError::new(location_key, format!("cannot be combined with {key}")));
        }
        // The error for a missing file would print the key.
        (Some(path), None) if super::pem::is_pem(path.as_bytes()) => {
            return Err(TlsError::new(location_key, "must be a path, not the content of a PEM file"));
        }
        (Some(path), None) => (location_key, Source::Path(path.into())),
        (None, Some((key, pem))) => (key, Source::Inline(pem)),
        (None, None) => return Ok(None),
    };
    Ok(Some(Store { key, source, password: password.unwrap_or_default() }))
}

/// These settings select Java code that may enforce a policy, so ignoring them would not be safe.
fn refuse_unsupported(get: &dyn Fn(&'static str) -> Option<String>) -> Result<(), TlsError> {
    const STORE_TYPES: &[&str] = &["PEM", "PKCS12", "JKS"];
    const ACCEPTED: [(&str, &[&str]); 6] = [
        ("ssl.engine.factory.class", &["org.apache.kafka.common.security.ssl.DefaultSslEngineFactory"]),
        ("ssl.provider", &["SunJSSE"]),
        ("ssl.keymanager.algorithm", &["SunX509", "NewSunX509", "PKIX"]),
        ("ssl.trustmanager.algorithm", &["PKIX", "SunPKIX", "SunX509", "X509"]),
        ("ssl.keystore.type", STORE_TYPES),
        ("ssl.truststore.type", STORE_TYPES),
    ];
    for (key, accepted) in ACCEPTED {
        if get(key).is_some_and(|value| !accepted.iter().any(|known| known.eq_ignore_ascii_case(&value))) {
            return Err(TlsError::new(key, format!("is not supported; use {}", accepted.join(" or "))));
        }
    }
    Ok(())
}

fn elements(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|element| !element.is_empty())
}

/// Older versions may be listed, as in many existing configurations, but Java disables them too.
fn versions(
    enabled: Option<String>,
    highest: Option<String>,
) -> Result<Vec<&'static SupportedProtocolVersion>, TlsError> {
    const KEY: &str = "ssl.enabled.protocols";
    let default = match highest.as_deref() {
        None | Some("TLS" | "TLSv1.3") => "TLSv1.2,TLSv1.3",
        Some("TLSv1.2") => "TLSv1.2",
        Some(_) => return Err(TlsError::new("ssl.protocol", "must be TLSv1.2 or TLSv1.3")),
    };
    let mut versions = Vec::new();
    for name in elements(enabled.as_deref().unwrap_or(default)) {
        match name {
            "TLSv1.2" => versions.push(&rustls::version::TLS12),
            "TLSv1.3" => versions.push(&rustls::version::TLS13),
            "TLSv1" | "TLSv1.1" => {}
            _ => return Err(TlsError::new(KEY, format!("{name} is not a TLS version"))),
        }
    }
    if versions.is_empty() {
        Err(TlsError::new(KEY, "must include TLSv1.2 or TLSv1.3"))
    } else {
        Ok(versions)
    }
}

/// The list is an allowlist in order of preference, so suites that rustls lacks are left out.
fn provider(
    suites: Option<String>,
    versions: &[&SupportedProtocolVersion],
) -> Result<CryptoProvider, TlsError> {
    let mut provider = rustls::crypto::aws_lc_rs::default_provider();
    // Without AVX-512, only ring has AES-GCM with vector instructions.
    provider.cipher_suites = rustls::crypto::ring::DEFAULT_CIPHER_SUITES.to_vec();
    provider.cipher_suites.retain(|suite| versions.contains(&suite.version()));
    let Some(suites) = suites else { return Ok(provider) };
    let supported = std::mem::take(&mut provider.cipher_suites);
    let find = |name| supported.iter().find(|suite| standard_name(suite) == name).copied();
    provider.cipher_suites = elements(&suites).filter_map(find).collect();
    if provider.cipher_suites.is_empty() {
        let names: Vec<_> = supported.iter().map(standard_name).collect();
        let reason = format!("must include one of {} for the enabled protocols", names.join(", "));
        return Err(TlsError::new("ssl.cipher.suites", reason));
    }
    Ok(provider)
}

/// The IANA name, which Java uses.
fn standard_name(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}

fn verifies_host_name(algorithm: Option<String>) -> Result<bool, TlsError> {
    match algorithm.map(|name| name.to_ascii_lowercase()).as_deref() {
        None | Some("https") => Ok(true),
        Some("" | "none") => Ok(false),
        Some(_) => Err(TlsError::new(
            "ssl.endpoint.identification.algorithm",
            "must be https, or empty to disable host name verification",
        )),
    }
}
