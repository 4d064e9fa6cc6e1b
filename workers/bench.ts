/** Entry point of the load generator's threads. Piscina selects a task by its export name. */
export { generate } from '../src/cli/bench/generator.js';
