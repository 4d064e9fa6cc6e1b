/**
 * The resident memory of the process. On Linux, measuring it opens a file, which fails while no
 * file descriptor is left. The result is then the peak so far, which needs none and is not too low.
 */
export function residentBytes(): number {
  try {
    return process.memoryUsage.rss();
  } catch {
    return process.resourceUsage().maxRSS * 1024;
  }
}
