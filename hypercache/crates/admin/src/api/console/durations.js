// Durations that the user types.

const UNIT_SECONDS = { s: 1, m: 60, h: 3600, d: 86_400, w: 604_800 };

export const DURATION_HINT = 'Seconds, or a duration such as 90s, 15m, 1h30m or 7d.';

/**
 * @param {string} text
 * @returns {number} Whole seconds, at least 1.
 */
export function parseSeconds(text) {
  const compact = text.replace(/\s/g, '').toLowerCase().replace(/^\d+$/, '$&s');
  const parts = /^(\d+[smhdw])+$/.test(compact) ? [...compact.matchAll(/(\d+)(.)/g)] : [];
  const seconds = parts.reduce((sum, [, amount, unit]) => sum + Number(amount) * UNIT_SECONDS[unit], 0);
  if (seconds < 1 || seconds > 100 * 366 * UNIT_SECONDS.d) throw new Error(`The duration must be between 1 second and 100 years. ${DURATION_HINT}`);
  return seconds;
}

/**
 * @param {number} seconds
 * @returns {string} The duration in the largest unit up to days that divides it, which commands also accept.
 */
export function formatSeconds(seconds) {
  const unit = [...'dhms'].find((each) => seconds % UNIT_SECONDS[each] === 0);
  return `${seconds / UNIT_SECONDS[unit]}${unit}`;
}
