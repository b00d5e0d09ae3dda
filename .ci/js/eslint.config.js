// The rules for all JavaScript. The step javascript of .ci/run applies them, with paths from the top of the clone.
import js from '@eslint/js';
import globals from 'globals';

const pages = ['internal/text/webpage/*.js'];

export default [
  js.configs.recommended,
  { linterOptions: { reportUnusedDisableDirectives: 'error' } },
  { ignores: pages, languageOptions: { globals: globals.nodeBuiltin } },
  { files: ['examples/node/*.js', '**/testdata/*.js'], languageOptions: { sourceType: 'commonjs', globals: globals.node } },
  {
    ignores: pages,
    rules: {
      'eqeqeq': 'error',
      'no-unused-vars': ['error', { ignoreUsingDeclarations: true }],
      'no-var': 'error',
      'prefer-const': 'error',
    },
  },
  { files: pages, languageOptions: { sourceType: 'script', globals: globals.browser } },
  { files: ['internal/text/webpage/page.js'], languageOptions: { globals: { uPlot: 'readonly' } } },
  {
    files: ['internal/text/webpage/uPlot.js'], // This is a minified copy of a library.
    rules: { 'no-cond-assign': 'off', 'no-unassigned-vars': 'off', 'no-unused-vars': 'off', 'no-useless-assignment': 'off' },
  },
];
