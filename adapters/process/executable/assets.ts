/** Names the assets of the single executable. Each file of `dist/` is also an asset, named by its path in the package. */

export type BundleName = "client" | "server" | "storage-thread";

export const ASSETS = {
  launcher: "launcher.js",
  addon: "koffi.node",
  bundle: (name: BundleName): string => `dist/code/${name}.js`,
  compiledCode: (name: BundleName): string => `${name}.compiled`,
} as const;
