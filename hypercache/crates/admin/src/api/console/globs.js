// Glob patterns, as in `SCAN MATCH`.

/**
 * @param {string} text Escaped text.
 * @returns {string} A glob that matches only this text. `\xNN` still stands for a byte.
 */
export function literalGlob(text) {
  return text.replace(/\\x5c|\\(?!x[0-9a-f]{2})|[*?[\]]/gi, (special) => (special.startsWith('\\') ? '\\x5c\\x5c' : `\\${special}`));
}

/**
 * @param {string} pattern A pattern of `PREFIXES`, in which only `*` is special.
 * @returns {string}
 */
export function patternGlob(pattern) {
  return pattern.split('*').map(literalGlob).join('*');
}

/**
 * Whether some key could match both globs. A character class counts as any character.
 * @param {string} one
 * @param {string} other
 * @returns {boolean}
 */
export function overlaps(one, other) {
  const [first, second] = [one, other].map((glob) => (glob.match(/\\.|\[[^\]]*\]|./gsu) ?? []).map((token) => (token[0] === '[' ? '?' : token)));
  const isSame = (left, right) => left === '?' || right === '?' || left.at(-1) === right.at(-1);
  // reached[column]: the tokens of `first` so far and `column` tokens of `second` can match the same text.
  let reached = [];
  for (let row = 0; row <= first.length; row += 1) {
    const before = reached;
    reached = [];
    for (let column = 0; column <= second.length; column += 1) {
      const [left, right] = [first[row - 1], second[column - 1]];
      reached[column] = Boolean((row === 0 && column === 0)
        || (before[column] && (left === '*' || second[column] === '*'))
        || (reached[column - 1] && (right === '*' || first[row] === '*'))
        || (before[column - 1] && left !== '*' && right !== '*' && isSame(left, right)));
    }
  }
  return reached[second.length];
}
