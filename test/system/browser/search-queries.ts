/** Searches beyond the manual's twenty questions, each with the page that it must find. */
export type SearchQuery = readonly [query: string, page: string];

// biome-ignore format: a table
export const FURTHER_QUERIES: readonly SearchQuery[] = [
  ["How do I reload nginx when the files change?", "docs/rollouts.md"],
  ["Can I run the servers on Kubernetes?", "docs/containers.md"],
  ["Which alerts should I set up in Prometheus?", "docs/monitoring.md"],
  ["How do I leave .git out of a deployment?", "docs/deploy.md"],
  ["How can I see who deployed the current version?", "docs/teams.md"],
  // An option, a configuration key, an unfinished word and a typing error
  ["--rollback-on-failure", "docs/versions.md"],
  ["keep-versions", "docs/versions.md"],
  ["troublesh", "docs/troubleshooting.md"],
  ["kuberentes", "docs/containers.md"],
];
