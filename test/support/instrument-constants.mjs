/** A module loader hook that lets simulator scripts override the kernel's constants, as the simulator's bundler does. */
import { instrumentConstants } from "../../sim/scenarios/script/kernel-constants.ts";

const ROOT = new URL("../../", import.meta.url).href;

export async function load(url, context, nextLoad) {
  const loaded = await nextLoad(url, context);
  if (typeof loaded.source !== "string") return loaded;
  return { ...loaded, source: instrumentConstants(url.replace(ROOT, ""), loaded.source) };
}
