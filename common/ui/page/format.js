// Numbers and names as the page shows them. A figure that is not known is null, and shows as a dash.

const UNKNOWN = '–';

const digits = (value) => String(Number(value.toPrecision(3)));

export function count(value) {
  if (value === null) return UNKNOWN;
  if (value >= 999500) return `${digits(value / 1e6)}M`;
  if (value >= 999.5) return `${digits(value / 1e3)}k`;
  return String(value < 10 ? Number(value.toFixed(1)) : Math.round(value));
}

export function whole(value) {
  return value === null ? UNKNOWN : value.toLocaleString('en-US');
}

export function percent(fraction) {
  if (fraction === null) return UNKNOWN;
  const value = fraction * 100;
  return `${value < 9.95 ? Number(value.toFixed(1)) : Math.round(value)}%`;
}

export function duration(us) {
  if (us === null) return UNKNOWN;
  if (us === 0) return '0';
  const short = (value) => value < 9.95 ? Number(value.toFixed(1)) : Math.round(value);
  if (us >= 7200e6) return `${short(us / 3600e6)} h`;
  if (us >= 120e6) return `${short(us / 60e6)} min`;
  if (us >= 999500) return `${short(us / 1e6)} s`;
  return us >= 999.5 ? `${short(us / 1e3)} ms` : `${Math.round(us)} µs`;
}

export function bytes(value) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  const power = units.findLastIndex((_, i) => i === 0 || value >= 999.5 * 1024 ** (i - 1));
  return `${digits(value / 1024 ** power)} ${units[power]}`;
}

export function plural(number, one, many = `${one}s`) {
  return `${whole(number)} ${number === 1 ? one : many}`;
}

// Shortens in the middle, because the names of replicas tend to differ at their ends. Replaces
// bidirectional controls, which would reverse the text that follows the name.
export function shorten(text, max) {
  const letters = [...text.replace(/\p{Bidi_Control}/gu, '\ufffd')];
  if (letters.length <= max) return letters.join('');
  const head = Math.floor((max - 1) / 2);
  return `${letters.slice(0, head).join('')}…${letters.slice(head + 1 - max).join('')}`;
}

// Without the commit.
export function release(version) {
  return version === null ? UNKNOWN : version.split('+')[0];
}

export function names(nodes) {
  const shown = nodes.slice(0, 5).map((node) => shorten(node.name, 40)).join(', ');
  return nodes.length > 5 ? `${shown} and ${nodes.length - 5} more` : shown;
}

export const compareText = new Intl.Collator('en', {numeric: true}).compare;
