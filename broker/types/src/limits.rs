//! Fixed limits. The configurable ones are in [`crate::settings`].

/// Maximum number of array elements in one request. Kafka has no such limit; the largest requests of real
/// clients (a fetch session of 100,000 partitions) stay far below it.
pub const REQUEST_ELEMENTS: usize = 1_000_000;

/// Maximum response size that a client accepts: `replica.fetch.response.max.bytes` plus an oversized batch.
pub const RESPONSE_BYTES: usize = 512 << 20;

/// Maximum number of in-flight requests per connection.
pub const REQUESTS_IN_FLIGHT: usize = 32;

/// Maximum length of a topic name (`org.apache.kafka.common.internals.Topic`). The name and the partition
/// suffix must fit a file name of 255 bytes.
pub const TOPIC_NAME_CHARS: usize = 249;

/// Maximum number of partitions that one request may create, as in Kafka's controller.
pub const PARTITIONS_CREATED_PER_REQUEST: usize = 10_000;

/// Maximum number of ACLs that one request may create or delete, as in Kafka's controller.
pub const ACLS_CHANGED_PER_REQUEST: usize = 10_000;

/// Maximum number of voters in the metadata quorum. The remaining brokers are learners.
pub const VOTERS: usize = 5;

/// Maximum size of a record's headers, key and value when a tool or the log cleaner decodes it.
pub const DECODED_RECORD_BYTES: usize = 256 << 20;

/// Maximum number of partitions per page of a DescribeTopicPartitions response.
pub const DESCRIBED_PARTITIONS: usize = 2_000;

/// Maximum decompressed size of a batch whose records the broker has to inspect.
pub const DECOMPRESSED_BATCH_BYTES: usize = 64 << 20;

/// Maximum number of users with SCRAM credentials in a cluster.
pub const SCRAM_USERS: usize = 100_000;

/// Maximum size of the user name, and of the salt, of a SCRAM credential.
pub const SCRAM_FIELD_BYTES: usize = 512;

/// Maximum number of SCRAM credentials that one request may alter, as in Kafka's controller.
pub const SCRAM_ALTERATIONS_PER_REQUEST: usize = 10_000;

/// Maximum number of entities with client quotas in a cluster.
pub const QUOTA_ENTITIES: usize = 100_000;

/// Maximum number of entities that one request may alter, like the record limit of Kafka's controller.
pub const QUOTA_ENTITIES_PER_REQUEST: usize = 10_000;

/// Maximum length of a user name or client id in a quota entity.
pub const QUOTA_NAME_BYTES: usize = 1024;

/// Maximum number of clients whose usage is tracked separately under the default entities of one quota key.
pub const QUOTA_TRACKED_CLIENTS: usize = 20_000;
