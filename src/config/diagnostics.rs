//! Reports a configuration's errors and warnings, each with its location and a suggested fix.

use std::fmt;
use std::ops::Range;

use super::secrets::quotable;

/// All problems of a configuration that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigErrors {
    pub(super) file: String,
    pub(super) problems: Vec<Problem>,
}

/// A problem that does not prevent the node from starting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning(pub(super) Problem);

/// One error or warning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Problem {
    pub(super) warning: bool,
    /// The offset in the file, for sorting. Problems from outside the file come last.
    pub(super) offset: usize,
    /// The location, such as `config.toml:14:1` or `environment X="y"`.
    pub(super) place: String,
    pub(super) what: String,
    /// The offending line, with a remark after the carets.
    pub(super) excerpt: Option<Excerpt>,
    /// The consequence of the problem, and how to fix it.
    pub(super) help: Option<String>,
}

impl Problem {
    /// An error that belongs to no line of the file.
    pub(super) fn new(place: String, what: &str, help: Option<&str>) -> Self {
        let what = what.to_owned();
        let help = help.map(str::to_owned);
        Self { warning: false, offset: usize::MAX, place, what, excerpt: None, help }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Excerpt {
    number: usize,
    line: String,
    column: usize,
    width: usize,
    remark: String,
}

/// The file's name and text, used to locate problems.
pub(super) struct ConfigText<'a> {
    pub(super) name: &'a str,
    pub(super) text: &'a str,
}

impl ConfigText<'_> {
    /// Line and column of an offset, from 1.
    pub(super) fn position(&self, offset: usize) -> (usize, usize) {
        let before = self.text.get(..offset).unwrap_or(self.text);
        let line = before.matches('\n').count() + 1;
        let column = before.rsplit('\n').next().unwrap_or("").chars().count() + 1;
        (line, column)
    }

    pub(super) fn place(&self, span: &Range<usize>) -> String {
        let (line, column) = self.position(span.start);
        format!("{}:{line}:{column}", self.name)
    }

    /// Creates an error that quotes the offending line.
    pub(super) fn with_excerpt(
        &self,
        span: &Range<usize>,
        what: String,
        remark: String,
    ) -> Problem {
        let (number, column) = self.position(span.start);
        let line = quotable(self.text.lines().nth(number - 1).unwrap_or(""));
        let length = self.text.get(span.clone()).unwrap_or("").lines().next().unwrap_or("");
        let width = length.chars().count().max(1);
        let excerpt = Some(Excerpt { number, line, column, width, remark });
        Problem {
            warning: false,
            offset: span.start,
            place: self.place(span),
            what,
            excerpt,
            help: None,
        }
    }

    /// Creates an error followed by a line of advice.
    pub(super) fn with_help(&self, span: &Range<usize>, what: String, help: String) -> Problem {
        Problem {
            warning: false,
            offset: span.start,
            place: self.place(span),
            what,
            excerpt: None,
            help: Some(help),
        }
    }

    /// Detects a file that may hold a secret. The returned problem is then the only one to report,
    /// because no line of the file may be quoted.
    pub(super) fn unquotable(&self) -> Option<Problem> {
        let text = self.text;
        let is_comment =
            |at: &usize| text[..*at].rsplit('\n').next().is_some_and(|it| it.contains('#'));
        let mut keys = text.match_indices("PRIVATE KEY").map(|(at, _)| at);
        if let Some(at) = keys.find(|at| !is_comment(at)) {
            let help = "keep the key in a file of its own, and name that file in the configuration";
            return Some(self.with_help(
                &(at..at),
                "holds a private key".to_owned(),
                help.to_owned(),
            ));
        }
        let has_sections = text.contains('[') || text.contains("cluster");
        (!has_sections && text.parse::<toml::Table>().is_err()).then(|| {
            let help = "is it the right file? `quorate config init` writes one";
            self.with_help(
                &(0..0),
                "not TOML, and has no [cluster] section".to_owned(),
                help.to_owned(),
            )
        })
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.warning { "warning" } else { "error" };
        write!(f, "{kind}: {}  {}", self.place, self.what)?;
        if let Some(Excerpt { number, line, column, width, remark }) = &self.excerpt {
            let pad = " ".repeat(column - 1);
            let carets = "^".repeat(*width);
            write!(f, "\n{number:>5} | {line}\n      | {pad}{carets}  {remark}")?;
        }
        if let Some(help) = &self.help {
            write!(f, "\n      {help}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Problem { place, what, help, .. } = &self.0;
        write!(f, "{place}: {what}")?;
        help.as_ref().map_or(Ok(()), |help| write!(f, ": {help}"))
    }
}

fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let warnings = self.problems.iter().filter(|problem| problem.warning).count();
        let errors = count(self.problems.len() - warnings, "error");
        write!(f, "{} is not usable: {errors}", self.file)?;
        if warnings > 0 {
            write!(f, ", {}", count(warnings, "warning"))?;
        }
        writeln!(f)?;
        for problem in &self.problems {
            write!(f, "\n{problem}")?;
        }
        Ok(())
    }
}

impl std::error::Error for ConfigErrors {}
