/** The IP addresses and CIDR blocks of ACL rules. */
import { builtin } from '../system/package-files.js';

const MAPPED_IPV4 = '0'.repeat(80) + '1'.repeat(16);

/**
 * Returns the IP version and the significant bits as text, so a block contains an address if its text is a prefix of the address's. An
 * IPv4 address mapped into IPv6, which is how a dual-stack socket reports its client, counts as IPv4.
 * @returns undefined unless the text is an address or a CIDR block
 */
export function networkOf(text: string): string | undefined {
  const [, address = '', length] = /^([\da-f:.]+)(?:\/(\d{1,3}))?$/i.exec(text) ?? [];
  const bits = builtin('net').isIPv4(address) ? address.split('.').map(bitsOf(10, 8)).join('') : ipv6Bits(address);
  if (bits === undefined || Number(length ?? 0) > bits.length) return undefined;
  const prefix = bits.slice(0, Number(length ?? bits.length));
  if (bits.length === 32) return `4${prefix}`;
  return prefix.startsWith(MAPPED_IPV4) ? `4${prefix.slice(MAPPED_IPV4.length)}` : `6${prefix}`;
}

function ipv6Bits(address: string): string | undefined {
  if (!URL.canParse(`http://[${address}]`)) return undefined;
  // The URL parser leaves only hexadecimal groups, and at most one "::".
  const [head = '', tail = ''] = new URL(`http://[${address}]`).hostname
    .slice(1, -1)
    .split('::')
    .map((half) => half.split(':').filter(Boolean).map(bitsOf(16, 16)).join(''));
  return head + tail.padStart(128 - head.length, '0');
}

function bitsOf(radix: number, width: number): (digits: string) => string {
  return (digits) => Number.parseInt(digits, radix).toString(2).padStart(width, '0');
}
