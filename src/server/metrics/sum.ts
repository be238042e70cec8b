export function sumMetricSeries({ values }: { readonly values: readonly { readonly value: number }[] }): number {
  return values.reduce((total, { value }) => total + value, 0)
}
