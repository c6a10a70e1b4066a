// Numbers, times and names as people read them.

const compact = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });
const plain = new Intl.NumberFormat('en', { maximumFractionDigits: 1 });
const whole = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const SPACE = '\u00a0';

/** What stands where there is nothing to tell. */
export const NOTHING = '–';

/** A number of things or things a second: 0.4, 950, 12.4K. */
export function count(number) {
  return (Math.abs(number) < 1000 ? plain : compact).format(number);
}

/** A rate per second. Unlike `count`, it does not round a small rate to 0. */
export function rate(number) {
  return number > 0 && number < 0.1 ? '<0.1' : count(number);
}

/** CPU usage in cores: 0.004, 1.250. */
export function cores(number) {
  return number > 0 && number < 0.001 ? '<0.001' : number.toFixed(number === 0 ? 0 : 3);
}

/** CPU time, which may be zero. */
export function cpuTime(seconds) {
  return seconds === 0 ? '0' : duration(seconds);
}

/** A number to its last digit: 1,204,533. */
export function exactly(number) {
  return whole.format(number);
}

/** A number of bytes in units of 1024, as the configuration has them. */
export function bytes(number) {
  const units = ['bytes', 'KB', 'MB', 'GB', 'TB'];
  let unit = 0;
  while (number >= 1000 && unit < units.length - 1) {
    number /= 1024;
    unit += 1;
  }
  return `${unit === 0 ? whole.format(number) : digits(number)}${SPACE}${units[unit]}`;
}

/** A share of 1; near 1 with one digit more, where it matters. */
export function percent(share) {
  const shown = new Intl.NumberFormat('en', { maximumFractionDigits: share > 0.99 && share < 1 ? 2 : 1 });
  return `${shown.format(100 * share)}${SPACE}%`;
}

/** How long something takes: 85 µs, 1.2 ms, 4 min, 3 d 4 h. */
export function duration(seconds) {
  if (seconds < 1e-3) return `${digits(seconds * 1e6)}${SPACE}µs`;
  if (seconds < 1) return `${digits(seconds * 1e3)}${SPACE}ms`;
  if (seconds < 60) return `${digits(seconds)}${SPACE}s`;
  const steps = [['min', 60], ['h', 60], ['d', 24]];
  let [rest, amount, unit, below] = [0, seconds, 's', ''];
  for (const [name, size] of steps) {
    if (amount < size) break;
    [rest, amount, below, unit] = [Math.floor(amount % size), amount / size, unit, name];
  }
  const more = below === 's' || rest === 0 ? '' : ` ${rest}${SPACE}${below}`;
  return `${Math.floor(amount)}${SPACE}${unit}${more}`;
}

/** How long ago something was; both in Unix milliseconds. */
export function ago(then, now) {
  const seconds = Math.floor((now - then) / 1000);
  return seconds < 1 ? 'just now' : `${duration(seconds)} ago`;
}

/** The time of day where the browser is. */
export function clock(millis) {
  return new Date(millis).toLocaleTimeString('en-GB');
}

/** The time of day, with the date unless it is today. */
export function dateTime(millis) {
  const date = new Date(millis);
  return date.toDateString() === new Date().toDateString() ? clock(millis) : `${day(millis)} ${clock(millis)}`;
}

/** A date: 29 Dec, with the year unless it is this one. */
export function day(millis) {
  const year = new Date(millis).getFullYear() === new Date().getFullYear() ? undefined : 'numeric';
  return new Date(millis).toLocaleDateString('en-GB', { day: 'numeric', month: 'short', year });
}

/** Orders names, with node-2 before node-10. */
export function byName(one, other) {
  return one.localeCompare(other, 'en', { numeric: true });
}

/** The kind of a finding: missing TTL. */
export function kindName(kind) {
  return kind.replace(/[-_]/g, ' ').replace(/\bttl\b/, 'TTL');
}

/** A text or `{"base64": …}`, as the API tells bytes, for people: what is no printable letter is shown by its number. */
export function text(told) {
  if (typeof told !== 'object' || told === null) return String(told);
  const shown = (byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : `\\x${hex(byte)}`);
  return Array.from(decoded(told.base64), shown).join('');
}

function decoded(base64) {
  return Uint8Array.from(atob(base64), (letter) => letter.charCodeAt(0));
}

function hex(byte) {
  return byte.toString(16).padStart(2, '0');
}

function digits(number) {
  return new Intl.NumberFormat('en', { maximumSignificantDigits: 3 }).format(number);
}
