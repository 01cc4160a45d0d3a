// Lint rules for the web UI. src/server/build.rs joins the files, but does not transpile them.

import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  {
    languageOptions: { globals: globals.browser },
    rules: {
      complexity: ["error", 16],
      eqeqeq: "error",
      "max-len": ["error", 100],
      "max-lines": ["error", { max: 300, skipComments: true }],
      "max-statements-per-line": "error",
      "no-eval": "error",
      "no-implied-eval": "error",
      "no-restricted-properties": [
        "error",
        ...["innerHTML", "outerHTML", "insertAdjacentHTML"].map((property) => ({
          property,
          message: "Insert user data as text: see draw.js.",
        })),
      ],
      "no-var": "error",
      "prefer-const": "error",
    },
  },
];
