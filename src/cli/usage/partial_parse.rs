//! Finds how far a wrong command line makes sense. clap's error names neither the command, nor more
//! than the first letter of a flag such as `-recurse`.

use std::ffi::OsString;

use clap::{Arg, Command};

/// A command line, up to its first unknown flag.
pub(super) struct PartialParse<'a> {
    root: &'a Command,
    /// The innermost command.
    pub(super) command: &'a Command,
    /// Its full name, such as `member add`. Empty if the line has no command.
    pub(super) path: String,
    /// How many positional arguments follow the command.
    pub(super) arguments: usize,
    /// The flag with its dashes, and without its value.
    pub(super) unknown_flag: Option<&'a str>,
}

impl<'a> PartialParse<'a> {
    pub(super) fn read(root: &'a Command, words: &'a [OsString]) -> Self {
        let mut line =
            Self { root, command: root, path: String::new(), arguments: 0, unknown_flag: None };
        let words = words.iter().skip(1).map(|word| word.to_str().unwrap_or_default());
        let mut words = words.take_while(|word| *word != "--").filter(|word| *word != "-h");
        while let Some(word) = words.next() {
            if !word.starts_with('-') || word == "-" {
                line.add(word);
                continue;
            }
            let name = word.split_once('=').map_or(word, |(name, _)| name);
            let Some(flag) = line.flag(name) else {
                line.unknown_flag = Some(name);
                break;
            };
            if name == word && flag.get_action().takes_values() {
                words.next();
            }
        }
        line
    }

    fn add(&mut self, word: &str) {
        match self.command.find_subcommand(word).filter(|_| self.arguments == 0) {
            Some(inner) => {
                self.command = inner;
                self.path = format!("{} {}", self.path, inner.get_name()).trim_start().to_owned();
            }
            None => self.arguments += 1,
        }
    }

    /// The command as the user types it, such as `quorate member add`.
    pub(super) fn name(&self) -> String {
        format!("quorate {}", self.path).trim_end().to_owned()
    }

    /// The command's flag that is `written` as `--long` or `-s`.
    pub(super) fn flag(&self, written: &str) -> Option<&'a Arg> {
        self.command.get_arguments().chain(self.root.get_arguments()).find(|flag| {
            let aliases = flag.get_all_short_aliases().unwrap_or_default();
            flag.get_long().is_some_and(|long| written == format!("--{long}"))
                || flag.get_short().into_iter().chain(aliases).any(|it| written == format!("-{it}"))
        })
    }
}
