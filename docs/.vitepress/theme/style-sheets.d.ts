// VitePress declares this too, but the linter must be able to load `tsconfig.json` when VitePress is not installed.
declare module "*.css";
