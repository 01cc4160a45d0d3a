//! Joins the web UI's JavaScript modules into one script. It runs in `build.rs`.
//!
//! Each module becomes a function that returns its exports, placed after the modules it imports.
//! Only named imports and exported functions, classes and constants are supported. Other forms,
//! and cycles, stop the build.

mod minify;

pub(crate) use minify::compact;

/// Returns the source of a module, given its path from the page's folder.
type Read<'a> = &'a dyn Fn(&str) -> Result<String, String>;

/// Returns one script with `entry` and everything that it imports.
pub(crate) fn join(entry: &str, read: Read<'_>) -> Result<String, String> {
    let mut bundle =
        Bundle { read, importers: Vec::new(), done: Vec::new(), script: String::new() };
    bundle.add(entry)?;
    Ok(bundle.script)
}

struct Bundle<'a> {
    read: Read<'a>,
    /// The chain of imports that leads to the current module.
    importers: Vec<String>,
    /// The modules in `script`. The exports of the one at index 3 are in the constant `$3`.
    done: Vec<Module>,
    script: String,
}

struct Module {
    path: String,
    exports: Vec<String>,
}

impl Bundle<'_> {
    /// Adds a module unless it is there already, and returns its index.
    fn add(&mut self, path: &str) -> Result<usize, String> {
        if let Some(index) = self.done.iter().position(|module| module.path == path) {
            return Ok(index);
        }
        if self.importers.iter().any(|importer| importer == path) {
            return Err(format!("import cycle: {} > {path}", self.importers.join(" > ")));
        }
        self.importers.push(path.to_owned());
        let mut module = Module { path: path.to_owned(), exports: Vec::new() };
        let body = self.body(&mut module)?;
        self.importers.pop();
        let index = self.done.len();
        let exports = module.exports.join(",");
        self.script +=
            &format!("const ${index} = (() => {{ // {path}\n{body}return {{{exports}}};\n}})();\n");
        self.done.push(module);
        Ok(index)
    }

    /// Rewrites a module as the body of a function, and records its exports.
    fn body(&mut self, module: &mut Module) -> Result<String, String> {
        let path = &module.path;
        let source = compact(&(self.read)(path)?);
        let mut body = String::new();
        let mut rest = source.as_str();
        while let Some((line, after)) = rest.split_once('\n') {
            let unsupported = || format!("{path}: not supported: {line}");
            if line.matches('`').count() % 2 == 1 || line.ends_with('\\') {
                return Err(format!("{path}: a string must end on its line: {line}"));
            }
            if line.starts_with("import ") {
                let import = Import::parse(rest).ok_or_else(unsupported)?;
                body += &self.import(path, &import)?;
                rest = import.rest;
                continue;
            }
            let declaration = line.strip_prefix("export ");
            if let Some(declaration) = declaration {
                module.exports.push(declared_name(declaration).ok_or_else(unsupported)?.to_owned());
            }
            body += declaration.unwrap_or(line);
            body.push('\n');
            rest = after;
        }
        Ok(body)
    }

    /// Adds the imported module, and returns the statement that replaces the import.
    fn import(&mut self, importer: &str, import: &Import<'_>) -> Result<String, String> {
        let folder = importer.trim_end_matches(|letter| letter != '/');
        let index = self.add(&format!("{folder}{}", import.path))?;
        for name in import.names.split(',').filter_map(|name| name.split_whitespace().next()) {
            if !self.done[index].exports.iter().any(|export| export == name) {
                return Err(format!("{importer}: {} does not export {name}", import.path));
            }
        }
        Ok(format!("const {{{}}} = ${index};", import.names.replace(" as ", ": ")))
    }
}

/// The parts of `import {names} from "./path";rest`.
struct Import<'a> {
    names: &'a str,
    path: &'a str,
    rest: &'a str,
}

impl<'a> Import<'a> {
    fn parse(source: &'a str) -> Option<Self> {
        let (names, rest) = source.strip_prefix("import {")?.split_once('}')?;
        let (path, rest) = rest.strip_prefix(" from \"./")?.split_once("\";")?;
        Some(Self { names, path, rest })
    }
}

/// The name in a declaration. `let` is refused, because importers would not see later assignments.
fn declared_name(declaration: &str) -> Option<&str> {
    let declaration = declaration.trim_start_matches("async ");
    let keywords = ["function ", "function* ", "class ", "const "];
    let rest = keywords.iter().find_map(|keyword| declaration.strip_prefix(keyword))?;
    let name =
        rest.split(|letter: char| !letter.is_alphanumeric() && !"_$".contains(letter)).next();
    name.filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    fn join(main: &str) -> Result<String, String> {
        super::join("main.js", &|path| match path {
            "main.js" => Ok(main.to_owned()),
            "lib/a.js" => Ok("import { b } from \"./b.js\";\nexport const a = b;".to_owned()),
            "lib/b.js" => Ok("export async function b() {}".to_owned()),
            _ => Err(format!("{path}: not found")),
        })
    }

    #[test]
    fn each_module_appears_once_and_before_its_importers() {
        let main = "import {\n  a as c,\n} from \"./lib/a.js\";\nimport { b } from \"./lib/b.js\";";
        let expected = "const $0 = (() => { // lib/b.js\nasync function b() {}\nreturn {b};\n})();\n\
            const $1 = (() => { // lib/a.js\nconst { b } = $0;\nconst a = b;\nreturn {a};\n})();\n\
            const $2 = (() => { // main.js\nconst {\na: c,\n} = $1;\nconst { b } = $0;\n\
            return {};\n})();\n";
        assert_eq!(join(main).unwrap(), expected);
    }

    #[test]
    fn a_module_that_cannot_be_joined_is_refused_with_the_cause() {
        for (main, cause) in [
            ("import { a } from \"./main.js\";", "import cycle: main.js > main.js"),
            ("import { z } from \"./lib/b.js\";", "lib/b.js does not export z"),
            ("import { z } from \"./z.js\";", "z.js: not found"),
            ("import b from \"./lib/b.js\";", "not supported"),
            ("export let a = 1;", "not supported"),
            ("export const { a } = b;", "not supported"),
            ("const a = `\n  b`;", "a string must end on its line"),
        ] {
            let error = join(main).unwrap_err();
            assert!(error.contains(cause), "{main}: {error}");
        }
    }
}
