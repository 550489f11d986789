/** A CA whose files are removed when the test has ended. Outside a test, pass it a `sharedDirectory()`. */
import { Authority as Issuer } from '../../harness/authority.js';
import { temporaryDirectory } from '../temporary-directory.js';

export class Authority extends Issuer {
  constructor(directory = temporaryDirectory()) {
    super(directory);
  }
}
