/** Builds and runs the code that docs/guides/adapters.md gives for Nuxt, SvelteKit and Hono. */
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { packageFile } from '../../../src/base/packageRoot.js';
import { freePorts } from '../../e2e/support/ports.js';
import { type Deployment, type Instance, keysOf, runProgram, startInstance } from './deployment.js';

const GUIDE = readFileSync(packageFile('docs', 'guides', 'adapters.md'), 'utf8');
const NUXT = join(import.meta.dirname, 'node_modules', 'nuxt', 'bin', 'nuxt.mjs');
const VITE = join(import.meta.dirname, 'node_modules', 'vite', 'bin', 'vite.js');
const DATABASE = 'export const loadProduct = async () => crypto.randomUUID();';
const TWO_BUILDS = { timeout: 600_000 };

type Files = Record<string, string>;

/** The code block that starts with this file name, with options that suit a busy machine. */
function fromGuide(path: string): Files {
  const code = GUIDE.split(`\n// ${path}\n`)[1]?.split('```')[0];
  if (code === undefined) throw new Error(`the guide has no ${path}`);
  return { [path]: code.replace('timeoutMs: 500', "timeoutMs: 30_000, level: 'all'") };
}

/** Returns its folder, from which the frameworks resolve. */
function writeApplication(name: string, files: Files): string {
  const folder = join(import.meta.dirname, 'build', name);
  rmSync(folder, { recursive: true, force: true });
  for (const [path, text] of Object.entries({ 'package.json': '{"type":"module"}', ...files })) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  }
  return folder;
}

async function start({ urls }: Deployment, folder: string, main: string): Promise<Instance> {
  const [port] = await freePorts(1);
  const variables = { ORLOP_URL: urls.join(), HOST: '127.0.0.1', PORT: `${port}` };
  const instance = await startInstance(folder, [main], variables);
  onTestFinished(async () => void (await instance.stop()));
  return instance;
}

async function read({ url, output }: Instance, path: string): Promise<string> {
  const response = await fetch(`${url}${path}`);
  expect(response.status, output()).toBe(200);
  return response.text();
}

async function checkNuxt(deployment: Deployment): Promise<void> {
  const folder = writeApplication('nuxt', {
    ...fromGuide('nuxt.config.ts'),
    // These only save time.
    '.nuxtrc': 'telemetry=false\ndevtools.enabled=false\nsourcemap=false',
  });
  const launch = (release: string) => start(deployment, folder, `${release}/server/index.mjs`);
  const deploy = async (release: string): Promise<Instance> => {
    const page = `<template>${release} release {{ Math.random() }}</template>`;
    writeFileSync(join(folder, 'app.vue'), page);
    await runProgram(folder, [NUXT, 'build'], { NODE_ENV: 'production' });
    renameSync(join(folder, '.output'), join(folder, release));
    return launch(release);
  };
  const pages = async () =>
    (await keysOf(deployment.everywhere)).filter((key) => key.includes(':routes:'));

  const oldPage = await read(await deploy('old'), '/');
  await expect.poll(pages).toHaveLength(1);
  const next = await deploy('new');
  const newPage = await read(next, '/');
  expect(newPage).toContain('new release');
  const script = /src="(\/_nuxt\/[^"]+)"/.exec(newPage)?.[1];
  expect(oldPage).not.toContain(script);
  expect(await read(next, `${script}`)).toContain('new release');
  await expect.poll(pages).toHaveLength(2);
  // As in a rolling deployment, another instance of the old build still gets that build's page.
  expect(await read(await launch('old'), '/')).toBe(oldPage);
  expect(await next.stop('SIGTERM')).toEqual([0, null]);
}

async function checkProducts({ everywhere }: Deployment, instance: Instance): Promise<void> {
  const page = await read(instance, '/products/7');
  await expect.poll(() => everywhere.get('product:7')).toBeTypeOf('string');
  expect(page).toContain(await everywhere.get('product:7'));
  expect(await read(instance, '/products/7')).toBe(page);
  expect(await instance.stop('SIGTERM')).toEqual([0, null]);
}

export function describeGuide(deployment: Deployment): void {
  it('Nuxt shares a page within one build, but not between two', TWO_BUILDS, () =>
    checkNuxt(deployment),
  );

  it('SvelteKit caches the data of a page, and exits on SIGTERM', async () => {
    const folder = writeApplication('sveltekit', {
      ...fromGuide('src/hooks.server.js'),
      ...fromGuide('src/routes/products/[id]/+page.server.js'),
      'src/routes/products/[id]/+page.svelte':
        '<script>let { data } = $props();</script>{data.product}',
      'src/database.js': DATABASE,
      'src/app.html': '<head>%sveltekit.head%</head><div>%sveltekit.body%</div>',
      'package.json': '{"type":"module","dependencies":{"@orlop/client":"*"}}',
      'vite.config.js': `import adapter from '@sveltejs/adapter-node';
        import { sveltekit } from '@sveltejs/kit/vite';
        export default { plugins: [sveltekit({ adapter: adapter({ precompress: false }) })] };`,
    });
    // A build may load the hooks, and has to end although their client connects.
    const variables = { ORLOP_URL: deployment.urls.join(), NODE_ENV: 'production' };
    await runProgram(folder, [VITE, 'build'], variables);
    await checkProducts(deployment, await start(deployment, folder, 'build/index.js'));
  });

  it('Hono caches the data of a route, and exits on SIGTERM', async () => {
    const files = { ...fromGuide('server.mjs'), 'database.js': DATABASE };
    const folder = writeApplication('hono', files);
    await checkProducts(deployment, await start(deployment, folder, 'server.mjs'));
  });
}
