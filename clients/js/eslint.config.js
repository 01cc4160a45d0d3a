import js from "@eslint/js";
import globals from "globals";

export default [
  { ignores: ["types"] },
  js.configs.recommended,
  {
    languageOptions: { globals: { ...globals.browser, ...globals.node } },
    rules: {
      complexity: ["error", 16],
      eqeqeq: "error",
      "max-len": ["error", 100],
      "max-lines": ["error", { max: 300, skipComments: true }],
      "max-statements-per-line": "error",
      "no-multi-assign": "error",
      "no-var": "error",
      "one-var": ["error", "never"],
      "prefer-const": "error",
    },
  },
  // It is one table, with a row for each step of the shared scenarios.
  { files: ["test/steps.js"], rules: { "max-lines": "off" } },
];
