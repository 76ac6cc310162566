/** Verifies the checksum with which memberlist may start a packet. It is the CRC-32 (IEEE) of all bytes after it. */

/** Type byte and checksum. */
export const CRC_HEADER_BYTES = 5

const POLYNOMIAL = 0xedb88320
const TABLE = Uint32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte
  for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? (crc >>> 1) ^ POLYNOMIAL : crc >>> 1
  return crc
})

/** Returns true if the checksum matches. The packet must have a complete CRC header. */
export function isCrcValid(packet: Uint8Array): boolean {
  const crc = crc32(packet, CRC_HEADER_BYTES)
  return (
    packet[1] === crc >>> 24 &&
    packet[2] === ((crc >>> 16) & 255) &&
    packet[3] === ((crc >>> 8) & 255) &&
    packet[4] === (crc & 255)
  )
}

/** The checksum of the bytes from `start` on. shoal runs on Bun 1.1, whose early releases have no `zlib.crc32`. */
export function crc32(bytes: Uint8Array, start: number): number {
  let crc = -1
  for (let i = start; i < bytes.length; i++) crc = (TABLE[(crc ^ (bytes[i] as number)) & 255] as number) ^ (crc >>> 8)
  return ~crc >>> 0
}
