/** The component that hosts the playground. It imports the code when it is mounted, because pages are also prefetched. */
import { defineComponent, h, onMounted, onUnmounted, ref } from "vue";
// oxlint-disable-next-line import/no-unassigned-import -- Vite bundles a style sheet when it is imported.
import "../../../sim/playground/browser/playground.css";
import type { Site } from "../../../sim/playground/browser/player.ts";

export const Playground = defineComponent(
  ({ site }: { readonly site: Site }) => {
    const root = ref<HTMLElement>();
    const lifetime = new AbortController();
    onMounted(async () => {
      const { mountPlayground } = await import("../../../sim/playground/browser/main.ts");
      if (root.value && !lifetime.signal.aborted) mountPlayground(root.value, site, lifetime.signal);
    });
    onUnmounted(() => lifetime.abort());
    return () =>
      h("div", { ref: root, class: "playground" }, "Loading the playground, which needs JavaScript…");
  },
  { props: ["site"] },
);
