// Says in one word how a workload, pod, node or move is doing, and gives that word a tone: good, busy, warn, bad or idle.

import { capital } from './format.js';

const POD_TONES = {
  Running: 'good', Migrating: 'busy', Frozen: 'busy', Pending: 'warn', NotReady: 'warn', Unknown: 'warn', Terminating: 'idle', Succeeded: 'idle', Stopped: 'idle',
  Sleeping: 'idle',
};
const MOVE_TONES = { running: 'busy', succeeded: 'good', cancelled: 'idle', refused: 'warn', interrupted: 'warn' };
const WORKLOAD_TONES = { Ready: 'good', Scheduled: 'good', Progressing: 'busy', Active: 'busy', Failed: 'bad' };

/** workloadStatus takes the agent's verdict, if it has one. A workload is good only with all of its pods ready. */
export function workloadStatus({ kind, status: { phase = 'Progressing', reason, ready = 0, desired } = {} }, verdict) {
  if (verdict) return verdict.reason === 'Failed' ? { text: 'Failed', tone: 'bad' } : { text: 'Short of pods', tone: Number(ready) ? 'warn' : 'bad' };
  if (phase === 'Ready' && !desired && kind !== 'DaemonSet') return { text: 'Scaled to 0', tone: 'idle' };
  if (reason === 'it is suspended') return { text: 'Suspended', tone: 'idle' };
  return { text: phase, tone: WORKLOAD_TONES[phase] ?? 'idle' };
}

const serving = (pod) => (pod.containers ?? []).filter((c) => !c.init || c.sidecar);

export const isReady = (pod) => serving(pod).every((c) => c.ready);

export const readyCount = (pod) => `${serving(pod).filter((c) => c.ready).length}/${serving(pod).length}`;

export function podStatus(pod) {
  const text = pod.status ?? pod.phase ?? 'Unknown'; // an older agent sends only the phase
  if (text === 'Running' && !isReady(pod)) return { text: 'NotReady', tone: 'warn' };
  if (text === 'Frozen' && pod.reason) return { text, tone: 'bad' }; // fenced, not paused for a checkpoint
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
