// Writes the types when the package is packed, or installed from a folder or a git address.
// npm does not install the compiler for the first two, so this script does.

import { execSync } from "node:child_process";
import { existsSync } from "node:fs";

// The options of the outer command, such as `--global` or `--dry-run`, are in the environment.
const FLAGS = [
  "--prefix . --global=false --dry-run=false --include=dev --include=optional",
  "--ignore-scripts --no-package-lock --no-audit --no-fund",
].join(" ");
// `npm pack` prints the name of its file on standard output.
const options = { stdio: ["ignore", process.stderr, process.stderr] };

if (!existsSync("node_modules/typescript")) execSync(`npm install ${FLAGS}`, options);
execSync("node node_modules/typescript/bin/tsc", options);
