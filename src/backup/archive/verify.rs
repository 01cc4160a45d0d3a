//! Reads each file of an archive once, replays the logs, and compares the state with each base.

use std::collections::BTreeSet;

use quorate_core::log_feed::{Excerpt, StateStamp};

use super::catalog::Catalog;
use super::file_names::{File, Kind, TimelineId};
use super::reader::{Reader, Unread, in_parallel};
use super::replay::Replay;
use super::restore_point::Goal;
use crate::error::Error;

/// Discards the damaged files, and returns a sentence for each. Calls `done` for each file.
pub(super) fn verify(
    reader: &Reader,
    catalog: &mut Catalog,
    done: impl Fn(File),
) -> Result<Vec<String>, Error> {
    let mut pass = Verification { reader, done: &done, replay: None, damaged: Vec::new() };
    catalog.timelines().into_iter().try_for_each(|timeline| pass.timeline(catalog, timeline))?;
    // An archiver may have removed old files meanwhile.
    if !pass.damaged.is_empty() {
        let present: BTreeSet<_> = reader.catalog()?.files.iter().map(File::name).collect();
        catalog.files.retain(|file| present.contains(&file.name()));
        pass.damaged.retain(|(file, _)| catalog.files.contains(file));
    }
    pass.damaged.iter().for_each(|(file, _)| catalog.discard(*file));
    Ok(pass
        .damaged
        .iter()
        .map(|(file, what)| format!("{} is damaged: {what}", file.name()))
        .collect())
}

struct Verification<'a> {
    reader: &'a Reader,
    done: &'a dyn Fn(File),
    replay: Option<Replay>,
    damaged: Vec<(File, String)>,
}

impl Verification<'_> {
    fn timeline(&mut self, catalog: &Catalog, timeline: TimelineId) -> Result<(), Error> {
        let reader = self.reader;
        let logs: Vec<File> = catalog.of(timeline, Kind::Log).copied().collect();
        let mut bases = catalog.of(timeline, Kind::Base).copied().peekable();
        for (log, read) in in_parallel(&logs, |file| reader.log(file)) {
            if let Some(excerpt) = self.sound(log, read)? {
                self.log(
                    log,
                    &excerpt,
                    std::iter::from_fn(|| bases.next_if(|it| it.last <= log.last)),
                )?;
            }
        }
        self.replay = None;
        bases.try_for_each(|base| self.sound(base, reader.base(base)).map(drop))
    }

    /// Replays a log. `bases` are the unread ones up to its end. After a gap, one of them is the start.
    fn log(
        &mut self,
        log: File,
        excerpt: &Excerpt,
        bases: impl Iterator<Item = File>,
    ) -> Result<(), Error> {
        self.replay.take_if(|replay| replay.applied() < log.after);
        let (mut marks, mut spare) = (Vec::new(), None);
        for base in bases {
            let Some((head, state)) = self.sound(base, self.reader.base(base))? else { continue };
            marks.push(StateStamp { index: base.last, hash: head.hash, ..StateStamp::default() });
            spare = (base.last >= log.after).then(|| Replay::new(state));
            self.replay = self.replay.take().or_else(|| spare.take());
        }
        if let Some(Err(what)) =
            self.replay.as_mut().map(|it| it.advance(excerpt, Goal::Newest, &marks))
        {
            self.damaged.push((log, what));
            self.replay = spare;
        }
        Ok(())
    }

    /// What was read, unless the file is damaged.
    fn sound<T>(&mut self, file: File, read: Result<T, Unread>) -> Result<Option<T>, Error> {
        (self.done)(file);
        match read {
            Ok(contents) => return Ok(Some(contents)),
            Err(Unread::Damaged(_, what)) => self.damaged.push((file, what)),
            Err(Unread::Locked(_, failed) | Unread::Failed(failed)) => return Err(failed),
        }
        Ok(None)
    }
}
