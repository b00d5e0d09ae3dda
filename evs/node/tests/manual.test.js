// Runs the programs of the manual with the package as users install it.
import assert from 'node:assert/strict';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { background, cluster, eventually, run, temporaryDirectory } from './support.js';

const read = (path) => readFileSync(join(import.meta.dirname, '../../..', path), 'utf8');
const [hello, loop] = read('docs/node.md').matchAll(/^```js\n(.*?)^```/gms).map((match) => match[1]);

test('the example has the loop of the manual', () => {
  assert.ok(read('examples/node/listen.mjs').replace('../../evs/node/index.js', 'stampede').endsWith(loop));
});

test('the package installs from npm pack', async (t) => {
  const cwd = temporaryDirectory(t), [daemon] = await cluster(t, 1);
  const options = { cwd, env: { ...process.env, STAMPEDE_SOCKET: daemon.path, npm_config_cache: join(cwd, 'cache') } };
  const npm = (...args) => run('npm', ['--offline', '--no-audit', '--no-update-notifier', ...args], options);
  writeFileSync(join(cwd, 'package.json'), '{}');
  await npm('install', `./${(await npm('pack', join(import.meta.dirname, '..'))).stdout.trim()}`);
  assert.ok(existsSync(join(cwd, 'node_modules/stampede/stampede.d.ts')));
  assert.ok(!existsSync(join(cwd, 'node_modules/stampede/tests')));
  // The package has a copy, because npm packs no symbolic link, and users may have turned its scripts off.
  assert.equal(readFileSync(join(cwd, 'node_modules/stampede/LICENSE'), 'utf8'), read('LICENSE'));
  await run('node', ['--eval', 'require("stampede").connect.call'], options);

  await t.test('the loop outlasts its daemon, but not a disconnect', async () => {
    const listener = background(t, 'node', ['--input-type=module', '--eval', loop], options);
    let output = '';
    for (const stream of [listener.stdout, listener.stderr]) stream.on('data', (data) => (output += data));
    const printed = (pattern) => eventually(() => {
      assert.equal(listener.exitCode, null, output);
      return output.includes(pattern);
    });
    await printed('no daemon runs');
    for (const signal of ['SIGTERM', 'SIGKILL', undefined]) {
      output = '';
      await daemon.start();
      await printed('members: 1, quorate: true');
      await (await daemon.connect()).send('node', 'hello');
      await printed('1 hello');
      if (signal) await daemon.end(signal);
    }
    await daemon.disconnectAll();
    assert.deepEqual(await listener.ended, [1, null]);
    assert.match(output, /DISCONNECTED/);
  });

  await t.test('the first program receives its message', async () => {
    assert.equal((await run('node', ['--input-type=module', '--eval', hello], options)).stdout, '1 hello\n');
  });
});
