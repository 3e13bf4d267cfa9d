// Rules for the JavaScript that `check-scripts` lists.

import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  { ignores: ["**/runner.js"], languageOptions: { globals: globals.browser } },
  { files: ["**/runner.js"], languageOptions: { globals: globals.worker, sourceType: "script" } },
];
