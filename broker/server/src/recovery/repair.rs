//! Adopts stray logs and cuts damaged ones. The broker reports them to the controller at its next start.

use super::survey::Survey;
use super::{Mode, Options, RecoverError, Report};
use ottla_storage::Disk;
use ottla_storage::salvage::{self, AdoptionPlan, StrayLog};
use ottla_types::TopicPartition;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

#[derive(Debug, Default)]
pub(super) struct Repairs {
    adoptions: BTreeMap<TopicPartition, AdoptionPlan>,
    cuts: BTreeSet<TopicPartition>,
    /// Adopted by an earlier run, whose notes may be damaged.
    earlier: BTreeSet<TopicPartition>,
}

pub(super) fn plan(
    disk: &Arc<dyn Disk>,
    survey: &Survey,
    options: &Options,
    report: &mut Report,
) -> Result<Repairs, RecoverError> {
    if options.mode == Mode::Repair && !survey.has_metadata() {
        return Err(RecoverError::NoMetadata);
    }
    let mut repairs = Repairs::default();
    let strays =
        if options.strays.is_empty() { Vec::new() } else { salvage::stray_logs(disk, &survey.dirs)? };
    for path in &options.strays {
        if let Some(stray) = strays.iter().find(|stray| stray.path.file_name() == path.file_name()) {
            repairs.plan_adoption(disk, survey, stray, report)?;
            continue;
        }
        let partition = adopted_as(survey, path).ok_or_else(|| RecoverError::NoStray(path.clone()))?;
        report.warnings.push(format!("{} is adopted already", path.display()));
        repairs.earlier.insert(partition.clone());
    }
    for partition in &options.intact_prefixes {
        if repairs.adoptions.contains_key(partition) {
            report.steps.push(format!("Set aside the damaged part of {partition}, if it has one."));
        } else if let Some(cut) = salvage::plan_intact_prefix(disk, &survey.dirs, partition)? {
            report.steps.push(format!(
                "Keep {partition} from offset {} up to {}, and set {} bytes aside ({}).",
                cut.start_offset, cut.end_offset, cut.set_aside_bytes, cut.damage
            ));
        } else {
            report.warnings.push(format!("the log of {partition} is intact"));
            continue;
        }
        repairs.cuts.insert(partition.clone());
    }
    for (partition, adoption) in
        repairs.adoptions.iter().filter(|(partition, _)| !repairs.cuts.contains(partition))
    {
        let advice =
            |damage| format!("the stray log is damaged ({damage}); add --keep-intact-prefix {partition}");
        report.warnings.extend(adoption.stray.damage.as_ref().map(advice));
    }
    Ok(repairs)
}

/// The partition as which an earlier run, which a crash may have interrupted, has adopted this stray log.
fn adopted_as<'a>(survey: &'a Survey, path: &Path) -> Option<&'a TopicPartition> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let mut present = survey.logs.iter().map(|log| &log.partition);
    present.find(|partition| {
        let may_be_noted = survey.notes.repaired.contains(*partition) || survey.notes_damage.is_some();
        may_be_noted && name.starts_with(&format!("{partition}."))
    })
}

impl Repairs {
    fn plan_adoption(
        &mut self,
        disk: &Arc<dyn Disk>,
        survey: &Survey,
        stray: &StrayLog,
        report: &mut Report,
    ) -> Result<(), RecoverError> {
        let StrayLog { partition, start_offset, end_offset, .. } = stray;
        if survey
            .metadata
            .image
            .topic_id(&partition.topic)
            .zip(stray.topic_id)
            .is_some_and(|(known, id)| known != id)
        {
            return Err(RecoverError::NameTaken(partition.topic.clone()));
        }
        if self
            .adoptions
            .insert(partition.clone(), salvage::plan_adoption(disk, &survey.dirs, stray)?)
            .is_some()
        {
            return Err(RecoverError::TwoStrays(partition.clone()));
        }
        report.steps.push(format!(
            "Adopt {} as {partition}, from offset {start_offset} up to {end_offset}.",
            stray.path.display()
        ));
        report.adopted.push(partition.to_string());
        Ok(())
    }

    pub fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.adoptions.keys().chain(&self.cuts).chain(&self.earlier).cloned()
    }

    pub fn execute(&self, disk: &Arc<dyn Disk>, survey: &Survey) -> Result<(), RecoverError> {
        for adoption in self.adoptions.values() {
            adoption.execute(disk)?;
        }
        for partition in &self.cuts {
            if let Some(cut) = salvage::plan_intact_prefix(disk, &survey.dirs, partition)? {
                cut.execute(disk)?;
            }
        }
        Ok(())
    }
}
