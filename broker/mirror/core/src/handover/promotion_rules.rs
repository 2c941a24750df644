//! The blockers and the warnings of a move and of a switch.

use super::remainder::{ahead_here, late_writes, left_at_source};
use super::{Facts, Opposite, Reader, SourceFacts, Topic, list, names_of};
use ottla_types::mirror::{HandoverReport, HandoverRequest, MirrorState, Step};

pub(super) struct Rules<'a> {
    pub request: &'a HandoverRequest,
    pub facts: &'a Facts<'a>,
    /// The topics that the source does not copy back.
    pub topics: &'a [Topic<'a>],
    pub is_switch: bool,
    pub fences: bool,
    pub report: &'a mut HandoverReport,
}

impl Rules<'_> {
    pub fn apply(mut self) {
        self.check_states();
        self.check_stopped();
        self.check_unknown_backlogs();
        let source = match &self.facts.source {
            Ok(source) => source,
            Err(error) => {
                return self
                    .warn(format!("the source's topics, groups and queues were not checked: {error}"));
            }
        };
        if let Some(names) = list(self.facts.unmirrored.iter().flatten()) {
            self.warn(format!("not mirrored, and so not promoted: {names}"));
        }
        self.check_members(source);
        self.check_backlogs(source);
        self.check_unstarted(source);
        self.report.warnings.extend(ahead_here(&source.local_readers, &source.readers));
        self.report.warnings.extend(source.local_readers_error.clone());
        if self.fences {
            self.check_direction(source);
        }
        if self.is_switch {
            self.check_opposite(&source.opposite);
            if self.facts.status.is_paused {
                self.block("the mirror is paused; resume it first".to_owned());
            }
        }
    }

    fn block(&mut self, message: String) {
        self.report.blockers.push(message);
    }

    /// For a rule that cannot be checked without all groups of the source.
    fn require_groups(&mut self, message: String) {
        if self.facts.source.as_ref().is_ok_and(|source| source.awaits_coordinator) {
            self.report.waiting_for = Some("a coordinator at the source is loading its groups".to_owned());
        } else {
            self.block(message);
        }
    }

    fn warn(&mut self, message: String) {
        self.report.warnings.push(message);
    }

    fn check_states(&mut self) {
        let stored = self.facts.mirror.handovers_of(&names_of(self.topics, |_| true));
        if self.request.has_begun
            && stored.iter().any(|old| matches!(old.step, Step::Unfence | Step::Cancelled))
        {
            self.block("the promotion was cancelled".to_owned());
        }
        if let Some(topic) = self.topics.iter().find(|topic| topic.status.state() < MirrorState::Mirroring) {
            self.block(format!(
                "topic {} is {} and cannot drain; resume or recover it first, or accept a loss with `stop`",
                topic.name,
                topic.status.state()
            ));
        }
    }

    /// Such topics have other records than the source, so promoting the rest would not complete the move.
    fn check_stopped(&mut self) {
        if let Some(names) = list(names_of(self.topics, |topic| topic.copy.record.has_failed_over())) {
            if self.request.accept_stopped && !self.is_switch {
                self.warn(format!(
                    "stopped without a promotion, and kept without the source's later records: {names}"
                ));
            } else {
                let to_keep = if self.is_switch {
                    "first start them at the source, as in a failback"
                } else {
                    "promote them with --accept-stopped"
                };
                self.block(format!(
                    "stopped without a promotion: {names}; to end a drill, run `ottla mirror start {} --topics TOPICS \
                     --truncate` here; to keep their records, {to_keep}",
                    self.facts.status.name
                ));
            }
        }
        let promoted: Vec<_> =
            self.topics.iter().filter(|topic| !topic.copy.record.has_failed_over()).copied().collect();
        match late_writes(&promoted) {
            // The opposite mirror would have to discard them.
            Some(late) if self.is_switch => self.block(format!(
                "{late}; save them, and start the topic there with --truncate, as in a failback"
            )),
            late => self.report.warnings.extend(late),
        }
    }

    /// A move allows members at the source, because a rolling update begins with them.
    fn check_members(&mut self, source: &SourceFacts) {
        let names = names_of(self.topics, |_| true);
        let active = || source.readers.iter().filter(|reader| !reader.active_in.is_disjoint(&names));
        let unchecked =
            source.readers_error.as_ref().map(|error| format!("some groups were not checked: {error}"));
        if !self.is_switch {
            self.report.warnings.extend(unchecked);
            self.report.warnings.extend(left_at_source(active().map(|reader| &reader.id)));
            return;
        }
        if let Some(message) = unchecked {
            self.require_groups(message);
        }
        if let Some(ids) = list(active().filter(|reader| !reader.is_queue).map(|reader| &reader.id)) {
            self.block(format!(
                "groups have members at the source: {ids}; move or stop them first, because the opposite mirror would \
                 never replace the offsets that they commit there"
            ));
        }
        if let Some(ids) = list(active().filter(|reader| reader.is_queue).map(|reader| &reader.id)) {
            self.block(format!("share groups have members: {ids}; stop them at the source, so that their start offsets can move"));
        }
    }

    /// A drain can begin without the source, but does not look for such queues again.
    fn check_unknown_backlogs(&mut self) {
        let lacks_oldest = |topic: &Topic<'_>| {
            topic.status.state() == MirrorState::Mirroring
                && topic.status.partitions.iter().any(|partition| partition.missing_offsets > 0)
        };
        let error = self.facts.source.as_ref().map_or_else(Some, |source| source.readers_error.as_ref());
        if let Some((names, error)) = list(names_of(self.topics, lacks_oldest)).zip(error) {
            self.require_groups(format!(
                "only the source has the oldest records of {names}, and a queue may need them; try again ({error})"
            ));
        }
    }

    /// Finds the readers that need records from before the start of the copy.
    fn check_backlogs(&mut self, source: &SourceFacts) {
        for reader in &source.readers {
            let mut starts = source.copy_starts.iter();
            let unread = starts.find(|(at, start)| {
                reader.position_in(at).is_some_and(|position| (0..**start).contains(&position))
            });
            let Some((at, start)) = unread else { continue };
            let id = reader.id.escape_debug();
            if reader.is_queue {
                self.block(format!(
                    "share group {id} has unfinished records in {at} before offset {start}, where the copy begins; \
                     finish them at the source, or reset the group there"
                ));
            } else {
                self.warn(format!(
                    "group {id} has not read {at} up to offset {start}, where the copy begins"
                ));
            }
        }
    }

    fn check_unstarted(&mut self, source: &SourceFacts) {
        let copies = names_of(self.topics, |topic| !topic.copy.record.has_ended());
        let is_unstarted = |reader: &&Reader| {
            reader.positions.iter().any(|(at, position)| *position < 0 && copies.contains(&at.topic))
        };
        if let Some(ids) = list(source.readers.iter().filter(is_unstarted).map(|reader| &reader.id)) {
            self.warn(format!(
                "share groups have no start offset in some partitions at the source: {ids}; their \
                 share.auto.offset.reset here decides whether they skip those records"
            ));
        }
    }

    /// A fence must not stop the cluster that is in use.
    fn check_direction(&mut self, source: &SourceFacts) {
        let has_returned = |topic: &Topic<'_>| {
            source.taken_over.contains(topic.name)
                || self.facts.image.has_left_after_stop(topic.name, topic.copy)
        };
        if let Some(names) = list(names_of(self.topics, has_returned)) {
            self.block(format!(
                "the source has taken over topic {names} since it was promoted here; mirror it first"
            ));
        }
    }

    fn check_opposite(&mut self, opposite: &Opposite) {
        match opposite {
            Opposite::Unsupported => self.block(
                "a switch needs an Ottla source with ottla.metadata.version 5; use --fence-source instead"
                    .to_owned(),
            ),
            Opposite::Missing => {}
            Opposite::Found { name, is_paused, unselected, copied_retention } => {
                if *is_paused {
                    self.block(format!("mirror {name} at the source is paused; resume it first"));
                }
                if let Some(names) = list(names_of(self.topics, |topic| unselected.contains(topic.name))) {
                    self.block(format!(
                        "topics.include and topics.exclude of mirror {name} at the source do not select {names}"
                    ));
                }
                if let Some(keys) = list(copied_retention) {
                    self.block(format!(
                        "the opposite mirror would replace the source's own {keys}; add it to its topic.properties.exclude"
                    ));
                }
            }
        }
    }
}
