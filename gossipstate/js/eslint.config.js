import js from '@eslint/js'
import globals from 'globals'

export default [
  { ignores: ['types/'] },
  js.configs.recommended,
  { rules: { eqeqeq: 'error', 'no-shadow': 'error', 'no-var': 'error', 'prefer-const': 'error' } },
  { files: ['src/**'], languageOptions: { globals: globals['shared-node-browser'] } },
  { files: ['test/**'], languageOptions: { globals: globals.nodeBuiltin } },
  { files: ['test/page.js', 'test/browser.test.js'], languageOptions: { globals: globals.browser } },
]
