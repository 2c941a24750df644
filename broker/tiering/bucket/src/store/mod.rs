//! Real buckets, through the `object_store` crate.
//!
//! All requests run on a thread with a Tokio runtime of its own. Signing and encrypting an object takes milliseconds,
//! which would otherwise delay every connection of the broker.

mod client;
mod credentials;
mod http;
mod refusal;

use crate::{Bucket, BucketError, Pieces};
use async_trait::async_trait;
use bytes::Bytes;
use client::Client;
use credentials::Credentials;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, PutMode, PutPayload};
use ottla_types::tier::BucketUrl;
use parking_lot::Mutex;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

/// Changed credentials and CAs take effect within this time.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);
/// A response fails if it makes no progress for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// For name lookups, and for the files of a directory that serves as the bucket.
const BLOCKING_THREADS: usize = 8;
const FILE_PIECE_BYTES: u64 = 96 << 10;
const QUEUED_PIECES: usize = 3;

/// The `ottla.tier.*` settings of the same names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    pub url: BucketUrl,
    pub endpoint: Option<String>,
    pub region: Option<String>,
    pub allows_http: bool,
    pub credentials_dir: Option<PathBuf>,
    pub ca_file: Option<PathBuf>,
}

impl Options {
    /// Finds the errors that need no request.
    pub fn check(&self) -> Result<(), String> {
        let credentials = Credentials::read(self)?;
        if matches!(self.url, BucketUrl::Directory(_)) {
            Ok(())
        } else {
            Client::new(self, credentials).map(drop)
        }
    }
}

#[derive(Debug)]
pub struct Store {
    runtime: Handle,
    clients: Arc<Clients>,
    /// Ends the thread when it is dropped.
    _running: oneshot::Sender<()>,
}

#[derive(Debug)]
struct Clients {
    options: Options,
    current: Mutex<Option<(Instant, Arc<Client>)>>,
}

impl Clients {
    fn current(&self) -> Result<Arc<Client>, BucketError> {
        let mut current = self.current.lock();
        if let Some((_, client)) = current.as_ref().filter(|(checked, _)| checked.elapsed() < RELOAD_INTERVAL)
        {
            return Ok(client.clone());
        }
        let credentials = Credentials::read(&self.options).map_err(BucketError::Failed)?;
        let client = match current.take() {
            Some((_, client)) if client.credentials == credentials => client,
            _ => Arc::new(Client::new(&self.options, credentials).map_err(BucketError::Failed)?),
        };
        *current = Some((Instant::now(), client.clone()));
        Ok(client)
    }
}

impl Store {
    /// Starts the thread. The bucket is not contacted yet.
    pub fn open(options: Options) -> std::io::Result<Self> {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder
            .enable_all()
            .thread_name("ottla-bucket-io")
            .max_blocking_threads(BLOCKING_THREADS)
            .build()?;
        let handle = runtime.handle().clone();
        let (running, stopped) = oneshot::channel();
        std::thread::Builder::new()
            .name("ottla-bucket".to_owned())
            .spawn(move || runtime.block_on(stopped))?;
        let clients = Arc::new(Clients { options, current: Mutex::new(None) });
        Ok(Self { runtime: handle, clients, _running: running })
    }

    async fn run<T, F>(
        &self,
        request: impl FnOnce(Arc<dyn ObjectStore>) -> F + Send + 'static,
    ) -> Result<T, BucketError>
    where
        T: Send + 'static,
        F: Future<Output = object_store::Result<T>> + Send + 'static,
    {
        // The HTTP client has the timeouts that depend on the size of a request.
        const TIMEOUT: Duration = Duration::from_secs(300);
        let mut results = self.stream(TIMEOUT, |store| stream::once(request(store)).boxed());
        results.try_next().await?.ok_or_else(stopped)
    }

    /// The request is cancelled when the result is dropped.
    fn stream<T: Send + 'static>(
        &self,
        idle_timeout: Duration,
        request: impl FnOnce(Arc<dyn ObjectStore>) -> BoxStream<'static, object_store::Result<T>> + Send + 'static,
    ) -> Pieces<T> {
        // The end is a message of its own, so that a thread that stops does not look like a complete response.
        let (sender, receiver) = mpsc::channel::<Result<Option<T>, BucketError>>(QUEUED_PIECES);
        let clients = self.clients.clone();
        self.runtime.spawn(async move {
            let forward = async {
                let client = clients.current()?;
                let mut items = request(client.store.clone());
                loop {
                    let next = tokio::time::timeout(idle_timeout, items.try_next()).await;
                    let next =
                        next.map_err(|_| BucketError::Failed("the store does not respond".to_owned()))?;
                    let Some(item) = next.map_err(|error| client.explain(&error))? else { return Ok(None) };
                    sender.send(Ok(Some(item))).await.map_err(|_| stopped())?;
                }
            };
            tokio::select! {
                end = forward => drop(sender.send(end).await),
                () = sender.closed() => {}
            }
        });
        let receive = |mut receiver: mpsc::Receiver<Result<Option<T>, BucketError>>| async move {
            let item = receiver.recv().await.ok_or_else(stopped)??;
            Ok(item.map(|item| (item, receiver)))
        };
        stream::try_unfold(receiver, receive).boxed()
    }
}

fn stopped() -> BucketError {
    BucketError::Failed("the client of the bucket has stopped".to_owned())
}

/// `object_store` would read a file in pieces of 8 KiB, each with two thread switches.
fn pieces_of(found: object_store::GetResult) -> BoxStream<'static, object_store::Result<Bytes>> {
    use std::os::unix::fs::FileExt;
    let object_store::GetResultPayload::File(file, _) = found.payload else { return found.into_stream() };
    let file = Arc::new(file);
    let end = found.range.end;
    let read_at = move |position: u64| {
        let file = file.clone();
        let read = tokio::task::spawn_blocking(move || {
            let mut piece = vec![0; FILE_PIECE_BYTES.min(end - position) as usize];
            file.read_exact_at(&mut piece, position).map(|()| Bytes::from(piece))
        });
        async {
            read.await?
                .map_err(|error| object_store::Error::Generic { store: "directory", source: error.into() })
        }
    };
    stream::iter(found.range.step_by(FILE_PIECE_BYTES as usize)).then(read_at).boxed()
}

/// A store may answer 403 for an absent object, if the right to list is limited to a prefix. Such stores list in order.
async fn explain_refusal(
    store: &dyn ObjectStore,
    path: &Path,
    error: object_store::Error,
) -> object_store::Error {
    let name: &str = path.as_ref();
    let (object_store::Error::PermissionDenied { .. }, Some((folder, _))) = (&error, name.rsplit_once('/'))
    else {
        return error;
    };
    let just_before = Path::from(&name[..name.floor_char_boundary(name.len() - 1)]);
    let mut later = store.list_with_offset(Some(&folder.into()), &just_before);
    loop {
        match later.try_next().await {
            Ok(Some(listed)) if listed.location < *path => {}
            Ok(next) if next.as_ref().is_none_or(|listed| listed.location != *path) => {
                return object_store::Error::NotFound { path: name.to_owned(), source: error.into() };
            }
            _ => return error,
        }
    }
}

#[async_trait]
impl Bucket for Store {
    async fn create(&self, name: &str, parts: Vec<Bytes>) -> Result<(), BucketError> {
        let path = Path::from(name);
        let payload = PutPayload::from_iter(parts);
        self.run(
            |store| async move { store.put_opts(&path, payload, PutMode::Create.into()).await.map(drop) },
        )
        .await
    }

    fn read(&self, name: &str, range: Option<Range<u64>>) -> Pieces<Bytes> {
        let path = Path::from(name);
        let options = GetOptions { range: range.map(Into::into), ..GetOptions::default() };
        self.stream(IDLE_TIMEOUT, |store| {
            let found = async move {
                match store.get_opts(&path, options).await {
                    Err(error) => Err(explain_refusal(&*store, &path, error).await),
                    Ok(found) => Ok(pieces_of(found)),
                }
            };
            stream::once(found).try_flatten().boxed()
        })
    }

    fn list(&self, folder: &str) -> Pieces<String> {
        let path = Path::from(folder);
        self.stream(IDLE_TIMEOUT, move |store| {
            store.list(Some(&path)).map_ok(|object| object.location.into()).boxed()
        })
    }

    fn list_after(&self, folder: &str, after: &str) -> Pieces<String> {
        let (path, after) = (Path::from(folder), Path::from(after));
        self.stream(IDLE_TIMEOUT, move |store| {
            store.list_with_offset(Some(&path), &after).map_ok(|object| object.location.into()).boxed()
        })
    }

    async fn folders(&self, parent: &str) -> Result<Vec<String>, BucketError> {
        let path = Path::from(parent);
        let listed = self.run(|store| async move { store.list_with_delimiter(Some(&path)).await }).await?;
        Ok(listed.common_prefixes.into_iter().map(String::from).collect())
    }

    async fn delete(&self, names: Vec<String>) -> Result<(), BucketError> {
        let paths = stream::iter(names).map(|name| Ok(Path::from(name))).boxed();
        let delete_all = |store: Arc<dyn ObjectStore>| async move {
            let mut results = store.delete_stream(paths);
            while let Some(result) = results.next().await {
                match result {
                    Err(error) if !client::is_missing_object(&error) => return Err(error),
                    _ => {}
                }
            }
            Ok(())
        };
        self.run(delete_all).await
    }
}
