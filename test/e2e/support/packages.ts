/** Changes which optional packages a node process finds, without touching node_modules. */

export const moduleUrl = (code: string): string =>
  `data:text/javascript;base64,${Buffer.from(code).toString('base64')}`;

/**
 * The environment of a process that imports the given source in place of each package, and does
 * not find those that are null. It also applies to worker threads.
 */
export function withPackages(packages: Readonly<Record<string, string | null>>) {
  const urls = Object.entries(packages).map(([name, code]) => [name, code && moduleUrl(code)]);
  const table = `const urls = new Map(${JSON.stringify(urls)});`;
  const hooks = `${table}
    export async function resolve(name, context, next) {
      const url = urls.get(name);
      if (url === null) throw Object.assign(new Error(name), { code: 'ERR_MODULE_NOT_FOUND' });
      return url === undefined ? next(name, context) : { url, shortCircuit: true };
    }`;
  const setup = `import Module, { register } from 'node:module';
    ${table}
    register('${moduleUrl(hooks)}');
    const { require } = Module.prototype;
    Module.prototype.require = function (name) {
      if (urls.get(name) === null) throw new Error('Cannot find module ' + name);
      return require.call(this, name);
    };`;
  return { NODE_OPTIONS: `--no-deprecation --import=${moduleUrl(setup)}` };
}
