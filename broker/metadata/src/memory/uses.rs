//! The uses of a broker's memory, each with its guaranteed minimum and its way of borrowing.

use super::Claimant;

/// Something that grows with the cluster or its clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Use {
    /// The metadata of all topics and partitions, and the replicas on this broker.
    Topics,
    Settings,
    Acls,
    /// SCRAM credentials and client quotas.
    Users,
    /// Segments are counted and never refused, because that would stop a log.
    Segments,
    Members,
    Offsets,
    /// Groups that have not been used for days, with their offsets. They give way to what lasts.
    AbandonedGroups,
    PendingOffsets,
    Transactions,
    Connections,
    Producers,
    Queues,
    FetchSessions,
    /// Requests that wait, and responses that are being built or have not been read.
    Responses,
    /// The responses that followers receive.
    Replication,
    Cleaner,
    Mirrors,
    Console,
    /// Scrapes, samples of groups and large pages of the console. Each is bounded by a fraction of the limit.
    Reports,
    /// The measurements and the planning of the active controller.
    Balancer,
    /// The buffers of tiered storage, on a broker that has a bucket.
    Tier,
}

/// How a use grows beyond its minimum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Borrowing {
    /// It may take all that the others leave of the reserve.
    All,
    /// It may take half of that, because it slows down or forgets where others would fail.
    Half,
    /// Like `Half`, but it soon returns the memory when its limit falls. Lasting uses therefore ignore the loan.
    Brief,
}

impl Use {
    pub const ALL: [Self; 22] = [
        Self::Topics,
        Self::Settings,
        Self::Acls,
        Self::Users,
        Self::Segments,
        Self::Members,
        Self::Offsets,
        Self::AbandonedGroups,
        Self::PendingOffsets,
        Self::Transactions,
        Self::Connections,
        Self::Producers,
        Self::Queues,
        Self::FetchSessions,
        Self::Responses,
        Self::Replication,
        Self::Cleaner,
        Self::Mirrors,
        Self::Console,
        Self::Reports,
        Self::Balancer,
        Self::Tier,
    ];

    /// The uses whose growth the controller admits for all brokers.
    pub const METADATA: [Self; 4] = [Self::Topics, Self::Settings, Self::Acls, Self::Users];

    /// The uses that a group coordinator loads.
    pub const GROUPS: [Self; 3] = [Self::Members, Self::Offsets, Self::AbandonedGroups];

    /// The label in metrics, and the name in the manual.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Topics => "topics",
            Self::Settings => "settings",
            Self::Acls => "acls",
            Self::Users => "users",
            Self::Segments => "segments",
            Self::Members => "group_members",
            Self::Offsets => "offsets",
            Self::AbandonedGroups => "abandoned_groups",
            Self::PendingOffsets => "pending_offsets",
            Self::Transactions => "transactional_ids",
            Self::Connections => "connections",
            Self::Producers => "producers",
            Self::Queues => "queues",
            Self::FetchSessions => "fetch_sessions",
            Self::Responses => "responses",
            Self::Replication => "replication",
            Self::Cleaner => "cleaner",
            Self::Mirrors => "mirrors",
            Self::Console => "console",
            Self::Reports => "reports",
            Self::Balancer => "balancer",
            Self::Tier => "tiered_storage",
        }
    }

    /// What an administrator can do about a shortage.
    #[must_use]
    pub fn remedy(self) -> String {
        format!("raise the brokers' memory limit, or {}", self.reduction())
    }

    /// How an administrator makes this use smaller.
    #[must_use]
    pub const fn reduction(self) -> &'static str {
        match self {
            Self::Topics => "delete unused topics, or add brokers and rebalance",
            Self::Settings => "delete the settings of unused topics and groups",
            Self::Acls => "delete ACLs and use prefixed patterns",
            Self::Users => "delete unused users and quotas",
            Self::Segments => "raise segment.bytes and segment.ms",
            Self::Members => "stop unused consumers, or add brokers and rebalance",
            Self::Offsets => "delete unused groups, or lower offsets.retention.minutes",
            Self::AbandonedGroups => "delete unused groups",
            Self::PendingOffsets => "lower the producers' transaction.timeout.ms",
            Self::Transactions => "lower transactional.id.expiration.ms",
            Self::Connections => "close unused clients, or lower connections.max.idle.ms",
            Self::Producers => "reuse producers, or lower producer.id.expiration.ms",
            Self::Queues => "delete unused share groups",
            Self::FetchSessions | Self::Responses => {
                "stop clients that are stuck or read more partitions than they need"
            }
            Self::Replication => "lower replica.fetch.response.max.bytes",
            Self::Cleaner => "lower log.cleaner.dedupe.buffer.size",
            Self::Mirrors => "pause some mirrors",
            Self::Console => "run fewer searches",
            Self::Reports => "turn off ottla.metrics.partitions",
            Self::Balancer => "delete unused topics",
            Self::Tier => "tier fewer partitions",
        }
    }

    /// True if clients fail at the limit. The other uses then slow down, or make room by themselves.
    #[must_use]
    pub const fn fails_clients(self) -> bool {
        matches!(self.borrowing(), Borrowing::All)
    }

    /// The claimant that is refused first, whose limit is therefore the one to watch.
    #[must_use]
    pub const fn first_claimant(self) -> Claimant {
        match self {
            Self::Connections => Claimant::Connection,
            Self::Queues => Claimant::Existing,
            Self::Replication | Self::Mirrors | Self::Console => Claimant::Running,
            _ => Claimant::New,
        }
    }

    /// The memory that this use can have whatever the others hold.
    pub(super) const fn minimum_bytes(self, limit_bytes: usize) -> usize {
        let per_kibibyte = match self {
            Self::Segments | Self::AbandonedGroups | Self::Reports | Self::Balancer | Self::Tier => 0,
            Self::Acls | Self::Users => 2,
            Self::Settings | Self::Console => 4,
            Self::Offsets
            | Self::PendingOffsets
            | Self::Transactions
            | Self::Replication
            | Self::Cleaner
            | Self::Mirrors => 8,
            Self::Topics | Self::Members | Self::Connections | Self::Producers | Self::FetchSessions => 16,
            Self::Queues => 24,
            Self::Responses => 80,
        };
        limit_bytes / 1024 * per_kibibyte
    }

    /// How far existing applications can grow this use after new ones are refused, even if others hold the headroom.
    pub(super) const fn allowance_bytes(self, limit_bytes: usize) -> Option<usize> {
        let per_kibibyte = match self {
            Self::Settings | Self::Acls | Self::Users => 2,
            Self::PendingOffsets => 4,
            Self::Offsets | Self::Transactions | Self::Queues => 16,
            Self::Members => 32,
            Self::Connections => 48,
            // The largest response, beside the minimum.
            Self::Mirrors => 136,
            // An application that is running needs no new partition, and no search in the console.
            Self::Topics | Self::Console => return None,
            // These never refuse, or make room by slowing down or forgetting.
            Self::Segments
            | Self::AbandonedGroups
            | Self::Reports
            | Self::Producers
            | Self::FetchSessions
            | Self::Responses
            | Self::Replication
            | Self::Cleaner
            | Self::Balancer
            | Self::Tier => return None,
        };
        Some(limit_bytes / 1024 * per_kibibyte)
    }

    /// True if the minimum of this use is not set aside. All such minimums together have the size of the headroom.
    pub(super) const fn is_optional(self) -> bool {
        matches!(
            self,
            Self::Acls
                | Self::Users
                | Self::PendingOffsets
                | Self::Transactions
                | Self::Queues
                | Self::Cleaner
                | Self::Mirrors
                | Self::Console
        )
    }

    /// True if abandoned groups give way to this use. A passing load must not cost a group its position.
    pub(super) const fn displaces_groups(self) -> bool {
        !matches!(self.borrowing(), Borrowing::Brief) || matches!(self, Self::FetchSessions)
    }

    pub(super) const fn borrowing(self) -> Borrowing {
        match self {
            Self::Topics
            | Self::Settings
            | Self::Acls
            | Self::Users
            | Self::Segments
            | Self::Members
            | Self::Offsets
            | Self::Transactions
            | Self::Connections => Borrowing::All,
            Self::AbandonedGroups | Self::PendingOffsets | Self::Producers | Self::Queues | Self::Tier => {
                Borrowing::Half
            }
            Self::FetchSessions
            | Self::Responses
            | Self::Replication
            | Self::Cleaner
            | Self::Mirrors
            | Self::Console
            | Self::Reports
            | Self::Balancer => Borrowing::Brief,
        }
    }
}
