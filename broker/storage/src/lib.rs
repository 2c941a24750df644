//! Log segments, indexes, recovery, retention and compaction on top of a [`Disk`].
//!
//! [`LogDirs`] manages a broker's log directories and hosts one [`Log`] per partition. [`MetadataLog`] stores
//! the Raft log of the metadata quorum.
//!
//! All calls block, so the caller chooses the thread. The crate never reads a clock: `now` is passed in as
//! milliseconds since the Unix epoch. File formats are Kafka's and can be read with `kafka-dump-log`.

pub mod cache_only;
mod checkpoint;
pub mod compaction;
mod config;
mod dirs;
mod disk;
mod epoch_cache;
mod error;
mod log;
mod log_dir;
mod metadata_log;
pub mod names;
pub mod producer_state;
pub mod salvage;
mod segment;
pub mod sim_disk;
pub mod stored;

pub use checkpoint::{Durability, replace_file};
pub use config::LogConfig;
pub use dirs::{
    CopyProgress, CreateError, DirsError, DirsOptions, FailedLog, FutureLogDescription, HostedLog,
    LoadReport, LogDirDescription, LogDirs, LogHandle, MetaProperties, MoveError, MovedLog, MovedRecords,
    PreviousRun, ProducerTotals, find_metadata_dir, refuse_kafka_dirs, refuse_unmounted_dirs,
};
pub use disk::{
    CacheTest, Capabilities, Completed, Descriptors, DeviceCounters, DeviceWork, DirEntry, Disk, DiskFile,
    DiskLock, FsDisk, MemoryFile, Mounts, is_unsupported, read_full_at, write_all_at,
};
pub use epoch_cache::LeaderEpochCache;
pub use error::{AppendError, DiskError, LogError, OpenError, ReadError, is_out_of_descriptors};
pub use log::{
    AbortedTransaction, AppendInfo, AppendOrigin, BaseSnapshot, FirstUnread, FlushPlan, LocalRetention, Log,
    LogSlice, PreparedOffload, Recovery, RecoveryReport, RemoteBase, Retention, SetAside, SetAsidePlan,
    SliceCheck, SpareSegment, StagedStray, Suspicion, TimestampOffset, Verified, VerifyPlan, sync_log_start,
    sync_through, sync_together, verify_range,
};
pub use log_dir::{JournalRenewal, LogDir};
pub use metadata_log::{Entry as MetadataEntry, MetadataLog, MetadataLogError, RecoveredMetadata};
pub use producer_state::{OpenTransaction, TransactionMarker, Verification, VerificationGuard};
