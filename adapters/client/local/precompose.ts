/** Unicode normalisation for exclusions. The kernel receives it as an argument, because it depends on the runtime's tables. */
import { type ByteString, byteStringOfText, textOfByteString } from "../../../kernel/core/base/text.ts";

/** Converts each component of a path to NFC, unless it is not valid UTF-8. */
export function precompose(path: string): ByteString {
  if (!/[\x80-\xff]/.test(path)) return path as ByteString;
  return path.replace(/[^/]+/g, (bytes) => {
    const text = textOfByteString(bytes as ByteString);
    const composed = text?.normalize("NFC");
    return composed === undefined || composed === text ? bytes : byteStringOfText(composed);
  }) as ByteString;
}
