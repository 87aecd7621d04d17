import js from '@eslint/js'
import globals from 'globals'

// Keys, values, names and tags come from other nodes, so the page may not turn any string into markup.
const markup = '/^(innerHTML|outerHTML|insertAdjacentHTML|dangerouslySetInnerHTML)$/'

export default [
  { ignores: ['web/vendor/'] },
  js.configs.recommended,
  { rules: { eqeqeq: 'error', 'no-shadow': 'error', 'no-var': 'error', 'prefer-const': 'error' } },
  {
    files: ['web/**'],
    languageOptions: { globals: { ...globals.browser, d3: 'readonly' } },
    rules: { 'no-restricted-syntax': ['error', `Identifier[name=${markup}]`, 'TemplateElement[value.raw=/InnerHTML/]'] },
  },
  { files: ['test/**'], languageOptions: { globals: { ...globals.nodeBuiltin, ...globals.browser } } },
]
