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
        match strays.iter().find(|stray| stray.path.file_name() == path.file_name()) {
            Some(stray) => repairs.plan_adoption(disk, survey, stray, report)?,
            None if was_adopted(survey, path) => {
                report.warnings.push(format!("{} is adopted already", path.display()))
            }
            None => return Err(RecoverError::NoStray(path.clone())),
        }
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

/// True if an earlier run, which a crash may have interrupted, has renamed a stray log of this partition.
fn was_adopted(survey: &Survey, path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let mut present = survey.logs.iter().map(|log| &log.partition);
    present.any(|partition| {
        survey.notes.repaired.contains(partition) && name.starts_with(&format!("{partition}."))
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
        self.adoptions.keys().chain(&self.cuts).cloned()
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
