//! The operations that a plan reports in `status.step`, and the reasons why they wait.

/// An operation in progress, as reported in `status.step`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    pub kind: OperationKind,
    /// The broker that the operation currently affects.
    pub broker: Option<i32>,
    pub wait: Option<WaitReason>,
    pub message: String,
    /// The number of brokers, volumes or partitions that remain.
    pub remaining: i32,
}

/// The values of `status.step.kind`, which are also reasons of the condition `Progressing`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum OperationKind {
    Create,
    Roll,
    ScaleUp,
    ScaleDown,
    Spread,
    Hibernate,
    Wake,
    StorageResize,
    VolumeReplacement,
    ListenerSetup,
    CertificateRenewal,
    Recovery,
    ImageCheck,
    FeatureUpgrade,
    Rebalance,
    Restore,
}

/// The reason why an operation is waiting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum WaitReason {
    /// The field `spec.rollout.paused` is set, or the moves are paused.
    Paused,
    /// Admin requests to the brokers fail.
    BrokersUnreachable,
    /// A pod is still terminating.
    PodStopping,
    /// A pod has not been created or started yet.
    PodMissing,
    /// A restarted broker is not yet ready and in sync.
    BrokerNotBack,
    /// Leadership has not yet returned to the preferred replicas.
    LeadersNotBack,
    /// Another broker holds a restart permit.
    OtherPermit,
    /// Stopping the broker would endanger the majority of the metadata quorum.
    Quorum,
    /// Stopping the broker would leave a partition with too few in-sync replicas.
    NotEnoughInSync,
    /// The broker hosts the only replica of a partition, and the policy forbids taking it offline.
    SingleReplica,
    /// A topic's replication factor exceeds the desired number of brokers.
    ReplicationFactor,
    /// Too few brokers would remain in the racks to which a topic is restricted.
    Placement,
    /// The scale-down may cost tolerance, which `spec.rollout.keepZoneTolerance` forbids.
    ZoneTolerance,
    /// Partition reassignments are in progress.
    Moving,
    /// The permit request or the pod deletion was refused, and will be retried.
    Refused,
    /// Kubernetes has not assigned a node port or a load balancer yet.
    AddressPending,
    /// A Secret that the brokers mount is missing or incomplete.
    CertificatePending,
    /// A broker has not loaded the renewed certificates yet.
    CertificateReload,
    /// The storage driver has not expanded a volume yet.
    Expansion,
    /// The scheduler has not found a node to which a broker could return.
    Scheduling,
    /// The remaining volumes have no room for the replicas of a drain.
    Space,
    /// Idle clients get time to learn of other brokers, before the last one of a pool stops.
    ClientRefresh,
    /// A broker cannot use the bucket, so a new replica of a tiered partition might not catch up.
    Bucket,
}

impl WaitReason {
    pub const ALL: [Self; 23] = [
        Self::Paused,
        Self::BrokersUnreachable,
        Self::PodStopping,
        Self::PodMissing,
        Self::BrokerNotBack,
        Self::LeadersNotBack,
        Self::OtherPermit,
        Self::Quorum,
        Self::NotEnoughInSync,
        Self::SingleReplica,
        Self::ReplicationFactor,
        Self::Placement,
        Self::ZoneTolerance,
        Self::Moving,
        Self::Refused,
        Self::AddressPending,
        Self::CertificatePending,
        Self::CertificateReload,
        Self::Expansion,
        Self::Scheduling,
        Self::Space,
        Self::ClientRefresh,
        Self::Bucket,
    ];

    /// The reason as it appears in `status.step.waitingFor` and in metric labels.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Paused => "Paused",
            Self::BrokersUnreachable => "BrokersUnreachable",
            Self::PodStopping => "PodStopping",
            Self::PodMissing => "PodMissing",
            Self::BrokerNotBack => "BrokerNotBack",
            Self::LeadersNotBack => "LeadersNotBack",
            Self::OtherPermit => "OtherPermit",
            Self::Quorum => "Quorum",
            Self::NotEnoughInSync => "NotEnoughInSync",
            Self::SingleReplica => "SingleReplica",
            Self::ReplicationFactor => "ReplicationFactor",
            Self::Placement => "Placement",
            Self::ZoneTolerance => "ZoneTolerance",
            Self::Moving => "Moving",
            Self::Refused => "Refused",
            Self::AddressPending => "AddressPending",
            Self::CertificatePending => "CertificatePending",
            Self::CertificateReload => "CertificateReload",
            Self::Expansion => "Expansion",
            Self::Scheduling => "Scheduling",
            Self::Space => "Space",
            Self::ClientRefresh => "ClientRefresh",
            Self::Bucket => "Bucket",
        }
    }
}

impl OperationKind {
    /// The kind as it appears in the status and in Events.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Create => "Create",
            Self::Roll => "Roll",
            Self::ScaleUp => "ScaleUp",
            Self::ScaleDown => "ScaleDown",
            Self::Spread => "Spread",
            Self::Hibernate => "Hibernate",
            Self::Wake => "Wake",
            Self::StorageResize => "StorageResize",
            Self::VolumeReplacement => "VolumeReplacement",
            Self::ListenerSetup => "ListenerSetup",
            Self::CertificateRenewal => "CertificateRenewal",
            Self::Recovery => "Recovery",
            Self::ImageCheck => "ImageCheck",
            Self::FeatureUpgrade => "FeatureUpgrade",
            Self::Rebalance => "Rebalance",
            Self::Restore => "Restore",
        }
    }
}

impl Operation {
    pub(super) fn new(
        kind: OperationKind,
        broker: Option<i32>,
        wait: Option<WaitReason>,
        message: String,
        remaining: usize,
    ) -> Self {
        Self { kind, broker, wait, message, remaining: i32::try_from(remaining).unwrap_or(i32::MAX) }
    }
}
