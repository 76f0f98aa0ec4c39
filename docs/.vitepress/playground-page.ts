/**
 * Puts the playground into its page, between the introduction and the first section. Only that page imports the
 * component, so no other page loads the simulator.
 */
import { currentBuild } from "../../sim/cli/current-build.ts";
import { SWITCHED_BUGS } from "./plant-bugs.ts";

export const PLAYGROUND_PAGE = "docs/playground.md";
export const PLAYGROUND_LINK = { text: "Playground", link: "/playground" };

export function embedPlayground(markdown: string): string {
  const component = `<script setup>
import { Playground } from "../theme/playground.ts";
const site = ${JSON.stringify({ build: currentBuild(), bugs: SWITCHED_BUGS })};
</script>

<Playground :site="site" />

`;
  const header = "---\nsidebar: false\naside: false\npageClass: playground-page\n---\n\n";
  return header + markdown.replace(/^(?=## )/m, () => component);
}
