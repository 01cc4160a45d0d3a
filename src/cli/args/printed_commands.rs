//! Gives the parser the commands that this program prints: its synopses, examples and advice.

use std::path::{Path, PathBuf};

use clap::error::{ContextKind, ContextValue, Error, ErrorKind};
use clap::{ArgMatches, Command};

use super::help;

/// Whether a word stands for something that the reader or `format!` fills in.
fn is_placeholder(word: &str) -> bool {
    let word = word.trim_start_matches(['<', '[']);
    word.starts_with(|first: char| first == '{' || first.is_ascii_uppercase())
}

/// Parses words whose placeholders each get a different sample, of a type that the parser accepts.
/// Also returns the words as they were parsed.
fn parse_filled(root: &mut Command, words: &[&str]) -> Result<(ArgMatches, Vec<String>), Error> {
    let sample = |(number, word): (u8, &&str)| {
        if is_placeholder(word) { number.to_string() } else { (*word).to_owned() }
    };
    let mut filled: Vec<String> = (10..).zip(words).map(sample).collect();
    loop {
        let error = match root.try_get_matches_from_mut(&filled) {
            Ok(matches) => return Ok((matches, filled)),
            Err(error) => error,
        };
        let refused = error.get(ContextKind::InvalidValue).map(ToString::to_string);
        let is_refused = |(sample, word): &(&mut String, &&str)| {
            is_placeholder(word) && Some(&**sample) == refused.as_ref()
        };
        let Some((sample, _)) = filled.iter_mut().zip(words).find(is_refused) else {
            return Err(error);
        };
        *sample = match (error.get(ContextKind::ValidValue), sample.strip_suffix('s')) {
            (Some(ContextValue::Strings(valid)), _) => valid[0].clone(),
            _ if sample.contains(':') => return Err(error),
            (_, Some(number)) => format!("{number}:{number}"),
            (_, None) => format!("{sample}s"),
        };
    }
}

/// Each way to follow a synopsis: one for each choice in a group such as `<KEY|--prefix <P>>`.
fn choices(synopsis: &str) -> Vec<String> {
    let Some(bar) = synopsis.find('|') else { return vec![synopsis.to_owned()] };
    let mut open = Vec::new();
    for (at, sign) in synopsis.match_indices(['<', '>']) {
        if sign == "<" {
            open.push(at);
        } else if let Some(start) = open.pop().filter(|start| (*start..at).contains(&bar)) {
            let (before, after) = (&synopsis[..start], &synopsis[at + 1..]);
            let group = synopsis[start + 1..at].split('|');
            return group.flat_map(|one| choices(&format!("{before}{one}{after}"))).collect();
        }
    }
    panic!("a choice outside a group: {synopsis}")
}

/// Checks that each placeholder of a synopsis of `command` lands in the argument of its name.
fn follow(root: &mut Command, command: &Command, synopsis: &str) {
    let words = synopsis.split_whitespace().filter(|word| *word != "[OPTIONS]");
    let words: Vec<&str> = words.map(|word| word.trim_matches(['<', '>', '[', ']', '.'])).collect();
    let (matches, filled) =
        parse_filled(root, &words).unwrap_or_else(|error| panic!("{synopsis}: {error}"));
    let innermost = std::iter::successors(Some(&matches), |it| Some(it.subcommand()?.1));
    let matches = innermost.last().unwrap();
    for at in (1..words.len()).filter(|at| is_placeholder(words[*at])) {
        let has_sample = |arg: &&clap::Arg| {
            let given = matches.try_get_raw(arg.get_id().as_str());
            given.into_iter().flatten().flatten().any(|it| it == filled[at].as_str())
        };
        let arg = command.get_arguments().find(has_sample).expect(synopsis);
        assert_eq!(arg.get_value_names().unwrap(), [words[at]], "{synopsis}");
    }
}

#[test]
fn each_placeholder_of_a_synopsis_lands_in_the_argument_of_its_name() {
    let mut root = help::command();
    root.build();
    let mut commands: Vec<Command> = root.get_subcommands().cloned().collect();
    let mut count = 0;
    while let Some(mut command) = commands.pop() {
        if command.get_name() == "help" {
            continue;
        }
        commands.extend(command.get_subcommands().cloned());
        if !command.has_subcommands() {
            let usage = command.render_usage().to_string().replace("Usage:", "");
            for synopsis in usage.lines().flat_map(choices) {
                follow(&mut root, &command, &synopsis);
                count += 1;
            }
        }
    }
    assert!(count > 70, "only {count} synopses were found");
}

/// The source files of the product, without its tests.
fn sources(folder: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let is_ours = |path: &PathBuf| {
        let name = path.file_stem().unwrap().to_str().unwrap();
        !["sim", "xtask", "tests", "node_modules", "printed_commands"].contains(&name)
    };
    let expand = |path: PathBuf| if path.is_dir() { sources(&path) } else { vec![path] };
    let files = paths.filter(is_ours).flat_map(expand);
    files.filter(|path| path.extension().is_some_and(|it| it == "rs")).collect()
}

/// A file's code, with each string on one line. The help is made of the comments in this folder.
fn texts(path: &Path) -> String {
    let is_help = path.parent().unwrap().ends_with("cli/args");
    let code = std::fs::read_to_string(path).unwrap();
    let lines = code.split("#[cfg(test)]\nmod tests {").next().unwrap().lines().map(str::trim);
    let lines: Vec<&str> = lines.filter(|line| is_help || !line.starts_with("//")).collect();
    lines.join("\n").replace("\\\n", "").replace("\n/// ", " ").replace(" ...", " MORE")
}

/// The words from each mention of this program up to the next punctuation.
fn mentions(text: &str) -> impl Iterator<Item = Vec<&str>> {
    text.match_indices("quorate ").map(|(at, _)| {
        let rest = text[at..].split(['`', '"', ';', ',', '(', ')', '|', '>', '&', '\\', '\n']);
        let ends = [". ", ": ", "  ", " [OPTIONS]"];
        let line = ends
            .iter()
            .fold(rest.into_iter().next().unwrap(), |line, end| line.split(end).next().unwrap());
        line.trim_end_matches(['.', '?']).split_whitespace().collect()
    })
}

/// Whether the words begin with a command. Prose may follow its last flag or placeholder. Without
/// any value, as in `quorate migrate --finish`, a command is only being named.
fn begins_with_command(root: &mut Command, words: &[&str]) -> bool {
    let last = words.iter().rposition(|word| word.starts_with('-') || is_placeholder(word));
    let is_name = last.is_none() || matches!(words, [_, _, flag] if flag.starts_with("--"));
    (last.unwrap_or(1)..words.len()).any(|end| match parse_filled(root, &words[..=end]) {
        Ok(_) => true,
        Err(error) => match error.kind() {
            ErrorKind::DisplayHelp => true,
            ErrorKind::MissingRequiredArgument => is_name,
            ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand | ErrorKind::MissingSubcommand => {
                words.len() == 2
            }
            // The name of the subcommand is filled in too.
            ErrorKind::InvalidSubcommand => words.get(2).is_some_and(|it| it.starts_with('{')),
            _ => false,
        },
    })
}

#[test]
fn each_command_in_a_help_text_or_a_message_is_accepted() {
    let mut root = help::command();
    let folders = ["src", "actors"].map(|it| Path::new(env!("CARGO_MANIFEST_DIR")).join(it));
    let mut wrong = Vec::new();
    let mut count = 0;
    for path in folders.iter().flat_map(|folder| sources(folder)) {
        for words in mentions(&texts(&path)) {
            let Some(first) = words.get(1) else { continue };
            if first.starts_with("--") || root.find_subcommand(first).is_some() {
                count += 1;
                if !begins_with_command(&mut root, &words) {
                    wrong.push(format!("{}: {}", path.display(), words.join(" ")));
                }
            }
        }
    }
    assert!(count > 200 && wrong.is_empty(), "of {count} commands, these are wrong: {wrong:#?}");
}
