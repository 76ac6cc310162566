/** Verifies the checksum with which memberlist may start a packet. It is the CRC-32 (IEEE) of all bytes after it. */

/** Type byte and checksum. */
export const CRC_HEADER_BYTES = 5

/** Returns true if the checksum matches. The packet must have a complete CRC header. */
export function isCrcValid(packet: Uint8Array): boolean {
  const sent = new DataView(packet.buffer, packet.byteOffset).getUint32(1)
  return sent === process.getBuiltinModule('node:zlib').crc32(packet.subarray(CRC_HEADER_BYTES))
}
