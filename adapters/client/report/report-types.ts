/** Names the members of the kernel's union of uploader reports. */
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";

export type ReportOf<Type extends UploaderReport["type"]> = Extract<UploaderReport, { type: Type }>;
