//! Expands the volumes that fill up, within `autoGrow.limit`. It changes claims, and never the spec.
//!
//! The volumes of a pool grow together, because any of its brokers may receive the replicas of another. A new or
//! replaced volume thus reaches the size of the others before it is filled.

use super::{Plan, Step, claims};
use crate::cluster::{AutoGrow, PoolId};
use crate::observed::{ClaimView, Observed, VolumeUsage};
use crate::quantity;

const MEBIBYTE: f64 = (1 << 20) as f64;
/// A file system that exceeds its claim by this factor is shared, so a larger claim would free nothing.
const SHARED_FACTOR: f64 = 1.5;

/// Whether a volume that needs to grow cannot. A later variant outranks an earlier one.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum GrowthLimit {
    NotReached,
    #[default]
    Unknown,
    Reached(String),
}

struct Volume<'a> {
    claim: &'a ClaimView,
    requested: f64,
    capacity: f64,
    usage: Option<&'a VolumeUsage>,
}

pub(super) fn plan(observed: &Observed<'_>, plan: &mut Plan) {
    let spec = &observed.cluster.spec;
    let mut limits = Vec::new();
    for pool in spec.pool_ids().filter(|pool| !spec.is_controller_only(pool.first_id()) && !spec.hibernate) {
        if let Some(growth) = &spec.for_pool(pool).storage.auto_grow {
            let volumes = volumes(observed, pool);
            plan.steps.extend(expansions(&volumes, growth));
            limits.extend(volumes.iter().map(|volume| volume.limit(growth)));
        }
    }
    plan.growth_limit = limits.into_iter().max().unwrap_or(GrowthLimit::NotReached);
}

/// Leaves out the volumes that a change of the spec is resizing or replacing.
fn volumes<'a>(observed: &'a Observed<'_>, pool: PoolId) -> Vec<Volume<'a>> {
    let members = observed.members().in_set().filter(|member| PoolId::of(member.id) == pool);
    let volumes = members.filter_map(|member| {
        let claim = member
            .claim
            .filter(|claim| !claim.is_terminating && claims::has_size(observed, member.id, claim))?;
        Some(Volume {
            claim,
            requested: quantity::bytes(claim.size.as_ref()?)?,
            capacity: quantity::bytes(claim.capacity.as_ref()?)?,
            usage: member.registration.and_then(|broker| broker.usage.as_ref()),
        })
    });
    volumes.collect()
}

fn expansions(volumes: &[Volume<'_>], growth: &AutoGrow) -> Vec<Step> {
    let largest = volumes.iter().map(|volume| volume.requested).fold(0.0, f64::max);
    let filling = volumes.iter().filter(|volume| volume.is_filling(growth) && !volume.is_shared());
    // A smaller volume catches up first.
    let due = filling.filter(|volume| volume.capacity >= largest);
    let factor = 1.0 + f64::from(growth.by_percent) / 100.0;
    let wanted = due.map(|volume| volume.capacity * factor).fold(largest, f64::max);
    let mebibytes = (wanted.min(limit_bytes(growth)) / MEBIBYTE).floor();
    // A claim has one open request at a time.
    let smaller =
        volumes.iter().filter(|it| it.requested <= it.capacity && it.capacity < mebibytes * MEBIBYTE);
    smaller
        .map(|volume| Step::GrowClaim { name: volume.claim.name.clone(), size: format!("{mebibytes}Mi") })
        .collect()
}

/// In whole mebibytes, like the requests.
fn limit_bytes(growth: &AutoGrow) -> f64 {
    (quantity::bytes(&growth.limit).unwrap_or(0.0) / MEBIBYTE).floor() * MEBIBYTE
}

impl Volume<'_> {
    fn is_filling(&self, growth: &AutoGrow) -> bool {
        self.usage.is_some_and(|usage| {
            let used_share = 1.0 - usage.free_bytes as f64 / usage.total_bytes as f64;
            used_share * 100.0 >= f64::from(growth.at_percent)
        })
    }

    fn is_shared(&self) -> bool {
        self.usage
            .is_some_and(|usage| usage.total_bytes as f64 > self.capacity.max(self.requested) * SHARED_FACTOR)
    }

    fn limit(&self, growth: &AutoGrow) -> GrowthLimit {
        let cause = if self.usage.is_none() {
            return GrowthLimit::Unknown;
        } else if !self.is_filling(growth) {
            return GrowthLimit::NotReached;
        } else if self.is_shared() {
            "its file system is shared, so a larger claim would not help"
        } else if self.capacity >= limit_bytes(growth) {
            "it has reached autoGrow.limit; raise the limit, add brokers, or lower the retention"
        } else {
            return GrowthLimit::NotReached;
        };
        GrowthLimit::Reached(format!(
            "{} is at least {}% full, and {cause}",
            self.claim.name, growth.at_percent
        ))
    }
}
