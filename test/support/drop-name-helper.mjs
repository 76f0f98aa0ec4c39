/**
 * A module loader hook that disables the `__name` helper in the output of tsx.
 *
 * tsx redefines the `name` property of every function each time that it is created, which makes code with many closures
 * slower. It has no option to turn this off. The replacement has the same length, so that source maps stay valid.
 */
const HELPER = '__defProp(target,"name",{value,configurable:true})';

export async function load(url, context, nextLoad) {
  const loaded = await nextLoad(url, context);
  if (typeof loaded.source !== "string") return loaded;
  return { ...loaded, source: loaded.source.replace(HELPER, "target".padEnd(HELPER.length)) };
}
