/** A setup file of Vitest: the nodes of a test file share no state with any other run. */
import { tempDir } from '../../support/tempDir.js';

process.env.XDG_STATE_HOME = tempDir();
