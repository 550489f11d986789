/** Carries warnings in a response that has no body, in the `Warning` header (RFC 7234 §5.5), as Kubernetes' API does. */

/** By default, nginx fails a proxied response whose headers pass 4 KiB. */
const WARNINGS_BYTES_MAX = 2500;

/** Warnings that do not fit are only counted, so the caller must also log them. */
export function warningHeaders(warnings: readonly string[]): Headers {
  const headers = new Headers();
  let bytes = 0;
  for (const [i, warning] of warnings.entries()) {
    const value = headerValueOf(warning);
    bytes += value.length;
    if (bytes > WARNINGS_BYTES_MAX) {
      headers.append('Warning', headerValueOf(`${warnings.length - i} more in the node's log`));
      break;
    }
    headers.append('Warning', value);
  }
  return headers;
}

/** A header holds printable ASCII, so other characters are percent-encoded as UTF-8. */
function headerValueOf(text: string): string {
  const ascii = text.replace(/[^ -~]+/g, (run) => Buffer.from(run).toString('hex').replace(/../g, '%$&'));
  return `299 - ${JSON.stringify(ascii)}`;
}
