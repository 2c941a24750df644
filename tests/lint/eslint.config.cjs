// The packages are installed outside of the checkout, and only `require` finds them through NODE_PATH.
module.exports = [
  require("@eslint/js").configs.recommended,
  { languageOptions: { globals: require("globals").browser } },
  { files: ["**/*.cjs"], languageOptions: { globals: require("globals").node } },
];
