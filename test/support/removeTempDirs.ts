/**
 * A setup file of Vitest. Hooks run in reverse, so this one follows those that stop the nodes which
 * still write to a directory.
 */
import { afterAll } from 'vitest';
import { removeDirsOfFile } from './tempDir.js';

afterAll(removeDirsOfFile);
