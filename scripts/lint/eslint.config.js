'use strict';
// scripts/test.sh lint installs these packages and sets NODE_PATH. Patterns are relative to the repository root.

const js = require('@eslint/js');
const globals = require('globals');

const CONSOLE = 'hypercache/crates/admin/src/api/console/**';

module.exports = [
  js.configs.recommended,
  { ignores: [CONSOLE], languageOptions: { globals: globals.node } },
  // The tests of the console and of the dashboards pass functions to the browser.
  { files: [CONSOLE, 'hypercache/tests/clients/console/**', 'scripts/ci/grafana/page.js'], languageOptions: { globals: globals.browser } },
];
