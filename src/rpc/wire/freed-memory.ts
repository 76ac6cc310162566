/** Tunes the memory allocator of the process for large binary values. */

/** Binary values of this size or more make it worthwhile to call `keepFreedMemory`. */
export const LONG_BYTES = 16_384
/**
 * Just below the largest block that raises glibc's thresholds, which is 32 MiB including its header. glibc then keeps
 * up to 64 MiB of freed memory.
 */
const BLOCK_BYTES = 33_488_896

let isTuned = false

/**
 * Makes glibc keep freed memory. Large values live outside the JavaScript heap. By default glibc returns their memory
 * to the OS when they are collected, and the next value faults it in again page by page. Once a large block has been
 * freed, glibc keeps more (see M_MMAP_THRESHOLD in mallopt(3)). The block is never written, so it uses no physical
 * memory. This has no effect on other allocators, or if the user has set glibc's thresholds.
 */
export function keepFreedMemory(): void {
  if (isTuned) return
  isTuned = true
  try {
    Buffer.allocUnsafeSlow(BLOCK_BYTES)
  } catch {
    // There is not enough memory for the block. Large values are then slower, but still work.
  }
}
