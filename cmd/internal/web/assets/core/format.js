// Formats numbers and times as the command line does.

export function size(value = 0) {
  let n = Number(value);
  if (n < 1024) return `${Math.round(n)} B`;
  const unit = ['KiB', 'MiB', 'GiB', 'TiB'].find(() => (n /= 1024) < 999.5) ?? 'TiB';
  return `${n.toFixed(n < 99.95 ? 1 : 0)} ${unit}`;
}

export const rate = (bytesPerSecond) => `${size(bytesPerSecond)}/s`;

export function duration(ms = 0) {
  if (ms >= 120_000) return `${Math.floor(ms / 60_000)} min ${Math.floor(ms / 1000) % 60} s`;
  if (ms >= 999.5) return `${(ms / 1000).toFixed(1)} s`;
  return `${ms >= 0.95 || ms === 0 ? Math.round(ms) : Math.max(ms, 0.1).toFixed(1)} ms`;
}

/** span formats a number of milliseconds in a single unit. */
export function span(ms) {
  const s = Math.max(0, ms / 1000);
  const [unit, seconds] = s < 120 ? ['s', 1] : s < 7200 ? ['m', 60] : s < 172_800 ? ['h', 3600] : ['d', 86_400];
  return `${Math.floor(s / seconds)}${unit}`;
}

export const age = (time) => (time ? span(Date.now() - Date.parse(time)) : '');

const dates = new Intl.DateTimeFormat(undefined, { month: 'short', day: 'numeric', hour: '2-digit', minute: '2-digit', second: '2-digit', hourCycle: 'h23' });
export const date = (time) => dates.format(new Date(time));

const numbers = new Intl.NumberFormat('en');
export const number = (n = 0) => numbers.format(n);

export const count = (n = 0, thing) => `${number(n)} ${thing}${n === 1 ? '' : 's'}`;

export const capital = (text = '') => text.charAt(0).toUpperCase() + text.slice(1);

export const percent = (part, whole) => `${whole > 0 ? ((100 * part) / whole).toFixed(3) : 0}%`;

/** byName orders node-2 before node-10. */
export const byName = new Intl.Collator('en', { numeric: true }).compare;
