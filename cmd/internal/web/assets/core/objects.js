// Lists applied objects, and joins them with their pods, their use and the agent's verdict.

import { call } from './api.js';
import { byName } from './format.js';
import { poll, repeat } from './live.js';

export const WORKLOAD_KINDS = ['Deployment', 'StatefulSet', 'DaemonSet', 'Job', 'CronJob'];

/** meshName returns NAME or NAME.NAMESPACE, as the commands print it. */
export const meshName = ({ name, namespace }) => (namespace && namespace !== 'default' ? `${name}.${namespace}` : name);

/** keyOf returns a name such as deployment/web.shop. */
export const keyOf = (ref) => `${ref.kind.toLowerCase()}/${meshName(ref)}`;

/** pollObjects is like poll, and its data is a sorted list. A kind that the agent refuses is left out, and not asked for again. */
export function pollObjects(signal, kinds) {
  const state = {};
  const known = new Set(kinds);
  const list = (kind, run) => call('Objects/ListObjects', { filter: { kind } }, run).then((data) => data.objects ?? [], (error) => {
    if (!['invalid_argument', 'failed_precondition'].includes(error.code)) throw error;
    known.delete(kind);
    return [];
  });
  repeat(signal, 3000, state, async (run) => {
    const all = (await Promise.all([...known].map((kind) => list(kind, run)))).flat();
    state.data = all.map((o) => ({ ...o, ...o.object, key: keyOf(o.object) })).sort((a, b) => byName(meshName(a), meshName(b)));
  });
  return state;
}

/** verdicts returns the agent's entries for unhealthy objects, by key. */
export const verdicts = (status) => new Map((status.data?.unhealthy ?? []).map((u) => [keyOf(u), u]));

// How the controllers end the names of their pods. The API names no owners.
const POD_NAMES = [
  ['deployment', /^(.+)-[0-9a-f]{4}-\d+$/], ['job', /^(.+)-[0-9a-f]{4}-\d+-\d+$/], ['statefulset', /^(.+)-\d+$/],
];

/** podsByWorkload groups pods by the key of their workload. Those without one are under undefined. */
export function podsByWorkload(workloads, pods) {
  const keys = new Set(workloads.map((w) => w.key));
  const daemonSets = workloads.filter((w) => w.kind === 'DaemonSet').sort((a, b) => b.name.length - a.name.length);
  return Map.groupBy(pods, ({ name: full, namespace = 'default', node }) => {
    const name = namespace === 'default' ? full : full.slice(0, -namespace.length - 1);
    return POD_NAMES.map(([kind, pattern]) => keyOf({ kind, namespace, name: name.match(pattern)?.[1] ?? '' })).find((key) => keys.has(key)) ??
      daemonSets.find((d) => d.namespace === namespace && name.startsWith(`${d.name}-`) && (!node || name.endsWith(`-${node}`)))?.key;
  });
}

/**
 * pollUsage returns usage(pods), which adds up what they use as {cpuMilli, memoryBytes}. It gives nothing if none was measured.
 * usage.at(node) does the same for the pods of a node.
 */
export function pollUsage(signal, request) {
  const top = poll(signal, 10_000, 'Usage/TopPods', request); // each call keeps the nodes measuring for a second
  let data, byPod = new Map();
  const usage = (pods = []) => {
    if (top.data !== data) byPod = new Map(((data = top.data).pods ?? []).map((p) => [p.name, p.used ?? {}]));
    const measured = top.error ? [] : pods.map((p) => byPod.get(p.name)).filter(Boolean);
    const sum = (field) => measured.reduce((total, used) => total + Number(used[field] ?? 0), 0);
    return measured.length ? { cpuMilli: sum('cpuMilli'), memoryBytes: sum('memoryBytes') } : undefined;
  };
  return Object.assign(usage, { at: (node) => usage(top.data?.pods?.filter((p) => p.node === node)) });
}
