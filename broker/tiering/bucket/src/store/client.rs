//! Builds the client of each kind of store.

use super::Options;
use super::credentials::Credentials;
use super::http::Connector;
use crate::BucketError;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use object_store::{ClientConfigKey, ClientOptions, Error, ObjectStore, RetryConfig};
use ottla_types::tier::{BucketUrl, Cloud};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

type AnyError = Box<dyn std::error::Error>;

pub(super) struct Client {
    pub store: Arc<dyn ObjectStore>,
    pub credentials: Credentials,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.credentials.fmt(out)
    }
}

impl Client {
    pub fn new(options: &Options, credentials: Credentials) -> Result<Self, String> {
        let store = open(options, &credentials).map_err(|error| credentials.redact(&error.to_string()))?;
        Ok(Self { store, credentials })
    }

    pub fn explain(&self, error: &Error) -> BucketError {
        match error {
            _ if is_missing_object(error) => BucketError::NotFound,
            Error::AlreadyExists { .. } => BucketError::Exists,
            _ if is_missing_bucket(error) => BucketError::NoBucket,
            _ => BucketError::Failed(self.credentials.redact(&error.to_string())),
        }
    }
}

pub(super) fn is_missing_object(error: &Error) -> bool {
    matches!(error, Error::NotFound { .. }) && !is_missing_bucket(error)
}

fn is_missing_bucket(error: &Error) -> bool {
    let message = error.to_string();
    ["NoSuchBucket", "ContainerNotFound"].iter().any(|code| message.contains(code))
}

fn open(options: &Options, credentials: &Credentials) -> Result<Arc<dyn ObjectStore>, AnyError> {
    let (cloud, bucket, prefix) = match &options.url {
        BucketUrl::Cloud { cloud, bucket, prefix } => (cloud, bucket, prefix),
        BucketUrl::Directory(path) => {
            std::fs::create_dir_all(path).map_err(|error| format!("cannot create {path}: {error}"))?;
            return Ok(Arc::new(LocalFileSystem::new_with_prefix(path)?.with_fsync(true)));
        }
    };
    let connector = Connector::new(credentials.ca_pem.as_deref())?;
    let client = ClientOptions::new().with_allow_http(options.allows_http);
    // The callers try again without a limit, and meanwhile report the cause.
    let retry =
        RetryConfig { max_retries: 2, retry_timeout: Duration::from_secs(15), ..RetryConfig::default() };
    // The three builders have the same methods, but no common trait.
    macro_rules! configured {
        ($builder:expr, $prefix:literal, $overrides:expr) => {{
            let mut builder = $builder;
            let overrides = $overrides
                .into_iter()
                .filter_map(|(key, value): (_, &Option<String>)| Some((key, value.clone()?)));
            for (key, value) in variables(credentials, $prefix)?.into_iter().chain(overrides) {
                builder = builder.with_config(key, value);
            }
            builder.with_http_connector(connector).with_client_options(client).with_retry(retry)
        }};
    }
    let store: Arc<dyn ObjectStore> = match cloud {
        Cloud::S3 => {
            let overrides = [
                (AmazonS3ConfigKey::S3Endpoint, &options.endpoint),
                (AmazonS3ConfigKey::Region, &options.region),
            ];
            // A bucket with Object Lock refuses a write without a checksum.
            let builder =
                AmazonS3Builder::new().with_unsigned_payload(true).with_checksum_algorithm(Checksum::SHA256);
            Arc::new(configured!(builder, "AWS_", overrides).with_bucket_name(bucket).build()?)
        }
        Cloud::Gcs => {
            let overrides = [(GoogleConfigKey::BaseUrl, &options.endpoint)];
            // A bulk delete needs Google's JSON API, which a server with only its XML API lacks.
            let builder = GoogleCloudStorageBuilder::new().with_disable_bulk_delete(true);
            Arc::new(configured!(builder, "GOOGLE_", overrides).with_bucket_name(bucket).build()?)
        }
        Cloud::Azure { account } => {
            let overrides =
                [(AzureConfigKey::Endpoint, &options.endpoint), (AzureConfigKey::AccountName, account)];
            Arc::new(
                configured!(MicrosoftAzureBuilder::new(), "AZURE_", overrides)
                    .with_container_name(bucket)
                    .build()?,
            )
        }
    };
    Ok(Arc::new(PrefixStore::new(store, prefix.as_str())))
}

/// The environment has variables for other programs too, but a file that is not understood is an error.
fn variables<Key: FromStr>(credentials: &Credentials, prefix: &str) -> Result<Vec<(Key, String)>, AnyError> {
    let mut variables = Vec::new();
    for (name, value) in credentials.environment.iter().chain(&credentials.files) {
        refuse_http_option(name, prefix)?;
        // `object_store` panics if a value cannot be put into a header or a URL. Only Google's key has several lines.
        let is_plain = value.bytes().all(|byte| byte.is_ascii_graphic());
        let is_free_text = ["_FILE", "_PATH", "_CREDENTIALS", "SERVICE_ACCOUNT", "SECRET"]
            .iter()
            .any(|word| name.contains(word));
        match name.to_ascii_lowercase().parse().ok().filter(|_| name.starts_with(prefix)) {
            Some(_) if !is_plain && !is_free_text => {
                return Err(format!("{name} has a space or a special character").into());
            }
            Some(key) => {
                if name.contains("ENDPOINT") {
                    ottla_types::tier::check_endpoint(value, true)
                        .map_err(|reason| format!("{name} {reason}"))?;
                }
                variables.push((key, value.clone()));
            }
            None if credentials.files.contains_key(name) => {
                return Err(format!("{name} is not a variable of this kind of store").into());
            }
            None => {}
        }
    }
    Ok(variables)
}

/// `object_store` accepts these variables, but leaves it to the [`Connector`] to apply them.
fn refuse_http_option(name: &str, prefix: &str) -> Result<(), String> {
    let option = name.strip_prefix(prefix).and_then(|rest| rest.to_ascii_lowercase().parse().ok());
    let advice = match option {
        None => return Ok(()),
        Some(ClientConfigKey::AllowHttp) => "use ottla.tier.allow.http instead",
        Some(ClientConfigKey::AllowInvalidCertificates) => "use ottla.tier.ca.file instead",
        Some(_) => "the broker takes its proxy from HTTPS_PROXY, and chooses the other options itself",
    };
    Err(format!("{name} is not supported: {advice}"))
}
