// This type is apart from the machine, because the public types reach it and must not reach a bundled package.

/** @throws VarveError NOT_AUTHORIZED unless the caller has this right on the table's topic */
export type Authorize = (operation: 'produce' | 'consume') => void;
