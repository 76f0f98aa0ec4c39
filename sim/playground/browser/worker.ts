/** Entry point of the playground's web worker: receives the text of a script, and posts its scene. */
import { recordInBrowser } from "../../reports/recording/browser-run.ts";
import { recordScene } from "../record-scene.ts";

addEventListener("message", ({ data }: MessageEvent<string>) =>
  recordInBrowser(data, recordScene, (message) => postMessage(message)),
);
