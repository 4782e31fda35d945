// Says in one word how a pod, node or move is doing, and gives that word a tone: good, busy, warn, bad or idle.

import { capital } from './format.js';

const POD_TONES = {
  Running: 'good', Migrating: 'busy', Frozen: 'busy', Pending: 'warn', NotReady: 'warn', Unknown: 'warn', Terminating: 'idle', Succeeded: 'idle', Stopped: 'idle',
};
const MOVE_TONES = { running: 'busy', succeeded: 'good', cancelled: 'idle', refused: 'warn', interrupted: 'warn' };

export function podStatus(pod) {
  const text = pod.status ?? pod.phase ?? 'Unknown'; // an older agent sends only the phase
  return { text, tone: POD_TONES[text] ?? (pod.phase === 'Pending' && !text.includes('BackOff') ? 'warn' : 'bad') };
}

export function nodeStatus(node) {
  if (node.state !== 'alive') return { text: capital(node.state), tone: node.state === 'dead' ? 'bad' : 'warn' };
  if (node.unreachable) return { text: 'Unreachable', tone: 'bad' };
  if (node.lag) return { text: capital(node.lag), tone: 'warn' };
  return node.cordoned ? { text: 'Cordoned', tone: 'warn' } : { text: 'Ready', tone: 'good' };
}

export const moveStatus = (move) => ({ text: move.outcome === 'running' ? 'Moving' : capital(move.outcome), tone: MOVE_TONES[move.outcome] ?? 'bad' });

/** restarts adds up the restarts of containers. Those of a container without a state are unknown: its node has not answered. */
export const restarts = (containers = []) => (containers.some((c) => c.state) ? containers.reduce((sum, c) => sum + (c.restarts ?? 0), 0) : '–');
