//! docs/recipes.md shows the lines of the programs in examples/recipes, which CI runs.

use std::collections::BTreeSet;
use std::fs::read_to_string;

use super::{generated, root};

const PAGE: &str = "docs/recipes.md";

fn program(extension: &str) -> String {
    read_to_string(root().join("examples/recipes/recipes").with_extension(extension)).unwrap()
}

/// The names that follow `begin: ` in the comments of a program or a page.
fn recipes(text: &str) -> BTreeSet<&str> {
    let marks = text.lines().filter_map(|line| line.split_once(" begin: "));
    marks.map(|(_, name)| name.trim_end_matches(" -->")).collect()
}

#[test]
fn the_page_shows_the_python_code_of_each_recipe() {
    let python = program("py");
    for recipe in recipes(&python) {
        let (_, rest) = python.split_once(&format!("# begin: {recipe}\n")).unwrap();
        let (code, _) = rest.split_once(&format!("# end: {recipe}\n")).unwrap();
        generated(PAGE, recipe, &format!("```python\n{}\n```", code.trim()));
    }
}

#[test]
fn each_recipe_of_the_page_exists_in_three_languages() {
    let page = read_to_string(root().join(PAGE)).unwrap();
    assert!(recipes(&page).len() >= 9);
    for extension in ["py", "rs", "ts"] {
        assert_eq!(recipes(&program(extension)), recipes(&page), "recipes.{extension}");
    }
}
