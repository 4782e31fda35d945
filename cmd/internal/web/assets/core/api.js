// Calls the agent with Connect's JSON protocol, and keeps the session.
// The JSON leaves out empty fields, and has 64-bit integers as strings.

const CALL_TIMEOUT_MS = 15_000;
const END_OF_STREAM = 2; // a flag in the 5-byte header of each streamed message

/** ApiError says what failed (code), why (message), and what to do (cure). */
export class ApiError extends Error {
  constructor({ code, message, details = [], cure }) {
    const detail = details.find((d) => d.type === 'drover.v1.ErrorDetail')?.debug ?? {};
    super(detail.violations || !detail.why ? message : detail.why);
    Object.assign(this, { code, cure: cure ?? detail.cure, refusals: detail.refusals ?? [] });
  }
}

/** login exchanges a one-time token for a session. */
export async function login(token) {
  const response = await post('/session', token, 'application/json');
  localStorage.setItem('session', (await response.json()).session);
}

export const hasSession = () => localStorage.getItem('session') !== null;

/** traceId returns the ID of a move's trace, or nothing. */
export const traceId = (move) => fetch(`/trace-id?${new URLSearchParams({ move })}`).then((r) => r.json()).then((r) => r.traceId, () => undefined);

/** call makes a unary call, such as call('Pods/Get', {name}, signal). */
export async function call(method, request, signal, timeout = CALL_TIMEOUT_MS) {
  const limited = AbortSignal.any([signal, AbortSignal.timeout(timeout)]);
  const response = await postCall(method, 'application/json', JSON.stringify(request), limited);
  return response.json().catch(broken);
}

/** stream yields the messages of a streaming call. */
export async function* stream(method, request, signal) {
  const json = new TextEncoder().encode(JSON.stringify(request));
  const header = new DataView(new ArrayBuffer(5));
  header.setUint32(1, json.length);
  const reader = (await postCall(method, 'application/connect+json', new Blob([header, json]), signal)).body.getReader();
  let buffer = new Uint8Array();
  const take = async (length) => {
    while (buffer.length < length) {
      const { value, done } = await reader.read().catch(broken);
      if (done) broken();
      const joined = new Uint8Array(buffer.length + value.length);
      joined.set(buffer);
      joined.set(value, buffer.length);
      buffer = joined;
    }
    const taken = buffer.subarray(0, length);
    buffer = buffer.subarray(length);
    return taken;
  };
  try {
    for (;;) {
      const head = new DataView((await take(5)).slice().buffer);
      const message = JSON.parse(new TextDecoder().decode(await take(head.getUint32(1))));
      if (!(head.getUint8(0) & END_OF_STREAM)) yield message;
      else if (message.error) throw new ApiError(message.error);
      else return;
    }
  } finally {
    reader.cancel().catch(() => {}); // it has already failed, and said so
  }
}

function postCall(method, type, body, signal) {
  return post(`/api/drover.v1.${method}`, localStorage.getItem('session'), type, body, signal);
}

async function post(url, secret, type, body, signal) {
  const headers = { Authorization: `Bearer ${secret}`, 'Content-Type': type };
  const response = await fetch(url, { method: 'POST', headers, body, signal }).catch((error) => {
    if (error.name === 'TimeoutError') broken();
    throw new ApiError({ code: 'offline', message: 'drover ui does not answer', cure: 'check that it still runs, and your SSH tunnel if you use one' });
  });
  if (response.ok) return response;
  if (response.status === 401 && secret === localStorage.getItem('session')) localStorage.removeItem('session');
  const code = response.status === 404 ? 'unimplemented' : 'internal';
  throw new ApiError(await response.json().catch(() => ({ code, message: `the agent answered with HTTP status ${response.status}` })));
}

function broken() {
  throw new ApiError({ code: 'unavailable', message: 'the agent stopped answering' });
}
