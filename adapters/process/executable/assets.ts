/** Names the assets of the single executable. Each file of `dist/` is also an asset, named by its path in the package. */

export type BundleName = "client" | "server" | "storage-thread";

export const ASSETS = {
  launcher: "launcher.js",
  addon: "koffi.node",
  licences: "licences.txt",
  bundle: (name: BundleName): string => `dist/code/${name}.js`,
  compiledCode: (name: BundleName): string => `${name}.compiled`,
} as const;

/** Prints the licences. The launcher handles it, because every other package has them as a file. */
export const LICENCES_OPTION = "--licences";
