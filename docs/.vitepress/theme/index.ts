/** The default theme with the project's colours. It uses the system's fonts, so that pages load none. */
// oxlint-disable-next-line import/no-unassigned-import -- Vite bundles a style sheet when it is imported.
import "./style.css";

export { default } from "vitepress/theme-without-fonts";
