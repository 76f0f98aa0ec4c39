/** Formats a count with a singular or plural noun: "1 file", "2 files". */

export function pluralise(count: number, singular: string, plural = `${singular}s`): string {
  return `${count} ${count === 1 ? singular : plural}`;
}
