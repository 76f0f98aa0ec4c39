/** Tests the warning about a version whose signer the user does not trust. */
import { afterEach, expect, test, vi } from "vitest";
import { checkBaseSigner } from "../../../../../adapters/client/trust/check-base-signer.ts";
import { NO_TRUST } from "../../../../../adapters/client/trust/trusted-keys.ts";
import { newKeyPair } from "../../../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { parsePublicKeys } from "../../../../../adapters/crypto/ssh-keys/public-keys.ts";
import { UNKNOWN_SIGNER } from "../../../../../kernel/client/deployment/history.ts";

afterEach(() => vi.unstubAllEnvs());

const [KEY] = parsePublicKeys("", Buffer.from(newKeyPair("ci@build").public)).keys;
const SCOPE = { path: "/site/current", entryPoints: ["web1"], port: 24_783 };

/** Returns the warnings of one command that signs the files of these versions. */
function warningsAbout(...images) {
  const lines = [];
  const reporter = { note: (line) => lines.push(line) };
  const signer = { ...UNKNOWN_SIGNER, key: KEY };
  for (const image of images)
    checkBaseSigner({ scope: SCOPE, image: image.repeat(64), signer, trust: NO_TRUST }, reporter);
  return lines;
}

test("a command warns once about each version, and advises once about each key", () => {
  vi.stubEnv("CI", "");
  expect(warningsAbout("a", "a", "b")).toEqual([
    expect.stringMatching(/aaaaaaaa was signed .* If you know it, add to /),
    expect.stringMatching(/bbbbbbbb was signed .* cover its files$/),
  ]);
});

test("a CI runner, which loses its home directory, is advised to use --trusted-keys", () => {
  vi.stubEnv("CI", "true");
  expect(warningsAbout("a")).toEqual([
    expect.stringMatching(/cover its files\. In CI, .* --trusted-keys FILE$/),
  ]);
});
