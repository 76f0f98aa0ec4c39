/** Reads the release version from `package.json`, of which the build also writes a copy to `dist/`. */
import { readUtf8 } from "./io/utf8-file.ts";

export function readVersion(): string {
  const manifest: unknown = JSON.parse(readUtf8(new URL("../../package.json", import.meta.url)));
  const version =
    typeof manifest === "object" && manifest !== null && "version" in manifest ? manifest.version : "";
  return typeof version === "string" ? version : "";
}
