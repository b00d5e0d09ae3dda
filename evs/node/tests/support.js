// Daemons for the tests. TEST_STAMPEDE is the path of the program: go test ./evs/node builds it.
import { execFile, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { connect } from '../index.js';

const program = process.env.TEST_STAMPEDE;
export const run = promisify(execFile);

export function temporaryDirectory(t) {
  const directory = mkdtempDisposableSync(join(tmpdir(), 'node'));
  t.after(() => directory.remove());
  return directory.path;
}

/** Starts a process that ends with the test. */
export function background(t, command, args, options) {
  const child = spawn(command, args, options);
  child.ended = once(child, 'close');
  t.after(() => {
    child.kill('SIGKILL');
    return child.ended;
  });
  return child;
}

export async function eventually(holds) {
  while (!await holds()) await sleep(10);
}

class Daemon {
  constructor(t, settings, daemonSettings) {
    const directory = temporaryDirectory(t);
    this.t = t;
    this.path = join(directory, 'socket');
    this.config = join(directory, 'stampede.toml');
    writeFileSync(this.config, `${settings}\n[daemon]\nsocket = "${this.path}"\n${daemonSettings}\n`);
  }

  async start() {
    this.process = background(this.t, program, ['daemon', '--config', this.config], { stdio: 'ignore' });
    await this.command('wait');
    return this;
  }

  async end(signal) {
    this.process.kill(signal);
    await this.process.ended;
  }

  async command(...args) {
    return (await run(program, [...args, '--socket', this.path, '--timeout', '5m'])).stdout;
  }

  async clients() {
    return JSON.parse(await this.command('clients', '--json')).clients.filter(({ name }) => name === 'node');
  }

  async disconnectAll() {
    for (const { id } of await this.clients()) await this.command('disconnect', String(id));
  }

  /** Returns a connection that has joined the group g. */
  async connect(options) {
    const connection = await connect({ path: this.path, ...options });
    this.t.after(() => connection.close({ signal: AbortSignal.abort() }).catch(() => {}));
    await connection.join('g');
    return connection;
  }
}

/** Returns the daemons of a cluster on the loopback interface, which have not been started. */
export async function cluster(t, size, daemonSettings = '') {
  const sockets = Array.from({ length: size }, () => createSocket('udp4').bind(0, '127.0.0.1'));
  await Promise.all(sockets.map((socket) => once(socket, 'listening')));
  const peers = sockets.map((socket) => `"127.0.0.1:${socket.address().port}"`);
  await Promise.all(sockets.map((socket) => socket[Symbol.asyncDispose]()));
  const shared = `cluster = "${randomUUID()}"\ninsecure = true\ndetect = "1m"\npeers = [${peers}]
    expect = [${peers.map((_, i) => i + 1)}]`;
  return peers.map((address, i) => new Daemon(t, `id = ${i + 1}\nbind = ${address}\n${shared}`, daemonSettings));
}

export async function startDaemon(t, daemonSettings) {
  const [daemon] = await cluster(t, 1, daemonSettings);
  return daemon.start();
}

/** Listens like a daemon, and returns the path. */
export async function mock(t, onConnection, path = join(temporaryDirectory(t), 'socket')) {
  const server = createServer((socket) => {
    t.after(() => socket.destroy());
    onConnection(socket.on('error', () => {}));
  });
  await once(server.listen(path), 'listening');
  t.after(() => void server.close());
  return path;
}

export function answer(op, { status = 0, id = 0, number = 0, body = Buffer.alloc(0) } = {}) {
  const record = Buffer.alloc(24 + Math.ceil(body.length / 8) * 8);
  record.writeUInt32LE(24 + body.length);
  record[4] = op;
  record.writeUInt16LE(status, 6);
  record.writeUInt32LE(id, 8);
  record.writeUInt32LE(number, 16);
  record.set(body, 24);
  return record;
}

/** Returns a connection to a mock that welcomes it, and then passes the request socket to onRequests. */
export async function connectToMock(t, onRequests) {
  const body = Buffer.alloc(32);
  body.writeUInt32LE(4 << 20, 16); // max_message
  body.writeUInt32LE(8, 20); // max_groups
  const ATTACH = 9;
  const connection = await connect(await mock(t, (socket) => socket.once('data', (request) => {
    if (request[4] === ATTACH) return void socket.write(answer(ATTACH));
    socket.write(answer(1, { id: 1, body }));
    onRequests(socket);
  })));
  t.after(() => connection.close({ signal: AbortSignal.abort() }).catch(() => {}));
  return connection;
}

/** Stops all threads of a daemon. */
export async function freeze({ process }) {
  process.kill('SIGSTOP');
  await eventually(async () => /^[T\n]+$/.test((await run('ps', ['-Lo', 'state=', String(process.pid)])).stdout));
}

export const text = async (connection) => String((await connection.receive()).data);
