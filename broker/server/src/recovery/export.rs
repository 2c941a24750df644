//! Turns the metadata log of a broker that cannot vote into a backup for its lost controllers.

use super::survey::Survey;
use super::{Outcome, RecoverError, Report, SaveExport};
use ottla_metadata::recovery::encode_backup;
use ottla_node::metadata::notes::Notes;
use ottla_storage::Disk;

pub(super) fn run(
    disk: &dyn Disk,
    survey: &Survey,
    execute: bool,
    save: SaveExport<'_>,
    mut report: Report,
) -> Result<Report, RecoverError> {
    if !survey.has_metadata() {
        return Err(RecoverError::NothingToExport);
    }
    report.steps.push("Save the metadata for `ottla recover --from-backup` on a controller.".to_owned());
    if survey.notes.is_forked {
        report.steps.push("Let this broker join that controller with its present logs.".to_owned());
        report.warnings.push(
            "the controllers have run with another history; move away the directories of all nodes that ran with \
             them, and do not use --rejoin here afterwards".to_owned(),
        );
    }
    if !execute {
        return Ok(report);
    }
    survey.release_reserves(disk);
    // The note keeps this broker from giving up its metadata log, so it stays until the copy is durable.
    save(&encode_backup(&survey.metadata.image)).map_err(RecoverError::SaveExport)?;
    if survey.notes.is_forked {
        Notes { is_forked: false, ..survey.notes.clone() }.write(disk, &survey.root)?;
    }
    Ok(Report { outcome: Outcome::Executed, ..report })
}
