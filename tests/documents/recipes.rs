//! The pages in docs/recipes show the lines of the programs in examples/recipes, which CI runs.

use std::collections::BTreeSet;

use super::{pages_in, root};

/// Each language as a code block names it, with the extension of its program and its comment sign.
const LANGUAGES: [(&str, &str, &str); 3] =
    [("rust", "rs", "//"), ("python", "py", "#"), ("typescript", "ts", "//")];

fn program(extension: &str) -> String {
    std::fs::read_to_string(root().join("examples/recipes/recipes").with_extension(extension))
        .unwrap()
}

/// Splits a text into what comes before, between and after two marks.
fn split<'a>(text: &'a str, begin: &str, end: &str) -> [&'a str; 3] {
    let (before, rest) = text.split_once(begin).unwrap_or_else(|| panic!("{begin:?} is missing"));
    let (between, after) = rest.split_once(end).unwrap_or_else(|| panic!("{end:?} is missing"));
    [before, between, after]
}

/// The page with each language's code block replaced by the job's lines.
fn with_current_code(page: &str, job: &str) -> String {
    LANGUAGES.iter().fold(page.to_owned(), |page, (language, extension, comment)| {
        let program = program(extension);
        let [begin, end] = ["begin", "end"].map(|mark| format!("{comment} {mark}: {job}\n"));
        let [_, code, _] = split(&program, &begin, &end);
        let fence = format!("```{language}\n");
        let [before, _, after] = split(&page, &fence, "```\n");
        format!("{before}{fence}{}\n```\n{after}", code.trim())
    })
}

#[test]
fn each_job_has_a_page_that_shows_its_code_in_three_languages() {
    let mut jobs = BTreeSet::new();
    for path in pages_in(&root().join("docs/recipes")) {
        let job = path.file_stem().unwrap().to_str().unwrap().to_owned();
        let page = std::fs::read_to_string(&path).unwrap();
        let current = with_current_code(&page, &job);
        if std::env::var_os("QUORATE_REWRITE").is_some() {
            std::fs::write(&path, current).unwrap();
        } else {
            assert!(page == current, "QUORATE_REWRITE=1 rewrites {}", path.display());
        }
        jobs.insert(job);
    }
    for (language, extension, _) in LANGUAGES {
        let program = program(extension);
        let marked =
            program.lines().filter_map(|line| Some(line.split_once(" begin: ")?.1.to_owned()));
        assert_eq!(jobs, marked.collect(), "{language}");
    }
}
