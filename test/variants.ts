export const VARIANT_FILES: Readonly<Record<string, string>> = {};
