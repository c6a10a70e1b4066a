'use strict';
// Computes the text that Grafana's panels show for Prometheus results. This is not a rendering.
//
// @grafana/data applies the transformations, overrides, mappings, units and reducers. The data source's back end and
// the panels are not published as libraries, so this file models the steps of theirs that decide the text.
// Each line of standard input is a Request, and each line of standard output is a Text.

const readline = require('node:readline');
const { lastValueFrom } = require('rxjs');

// @grafana/data expects a browser. Given a window, its dependency react-use would need a document, so it loads first.
require('react-use');
Object.defineProperties(globalThis, {
  window: { value: { addEventListener() {} } },
  navigator: { value: { languages: ['en-US'] } },
});
// Its dependency i18next prints an advertisement to standard output.
console.info = () => {};
const grafana = require('@grafana/data');

/**
 * @typedef {import('@grafana/data').DataFrame} Frame
 * @typedef {import('@grafana/data').Field} Field
 * @typedef {{metric: Record<string, string>, values?: [number, string][], value?: [number, string]}} Series
 * @typedef {{refId: string, legendFormat: string, format?: string}} Target
 * @typedef {object} Panel
 * @property {string} type
 * @property {Target[]} targets
 * @property {import('@grafana/data').FieldConfigSource} fieldConfig
 * @property {import('@grafana/data').DataTransformerConfig[]} [transformations]
 * @property {{legend: {calcs: string[]}, mergeValues?: boolean, reduceOptions: {calcs: string[]}}} options
 * @typedef {{panel: Panel, results: Series[][], start: number, end: number, step: number}} Request
 *   There is a result for each target. Times are in seconds.
 * @typedef {{name: string, texts: string[], colours: string[], gaps: string[]}} Item
 *   A tile, a legend entry, a bar or a column. `gaps` has its texts where it has no value.
 * @typedef {{message: string | null, items: Item[]}} Text
 *   `message` replaces the whole panel.
 */

const { FieldType } = grafana;
const theme = grafana.createTheme();
const COLOUR_NAMES = new Map(
  ['green', 'yellow', 'orange', 'red', 'blue'].map((name) => [
    grafana.colorManipulator.asHexString(theme.visualization.getColorByName(name)),
    name,
  ]),
);

// Grafana's application fills both registries at start-up.
grafana.standardTransformersRegistry.setInit(() =>
  [grafana.standardTransformers.mergeTransformer, grafana.standardTransformers.organizeFieldsTransformer].map(
    (transformation) => ({ ...transformation, transformation, editor: () => null, imageDark: '', imageLight: '' }),
  ),
);
grafana.standardFieldConfigEditorRegistry.setInit(() =>
  ['displayName', 'unit', 'min', 'max', 'decimals', 'noValue', 'thresholds', 'mappings', 'color'].map((id) => ({
    id,
    name: id,
    path: id,
    editor: () => null,
    override: () => null,
    process: grafana.identityOverrideProcessor,
    shouldApply: (/** @type {Field} */ field) => field.type !== FieldType.time,
  })),
);

/** @type {(series: Series) => {time: number, value: number}[]} */
function samples(series) {
  return (series.values ?? (series.value ? [series.value] : [])).map(([seconds, text]) => ({
    time: seconds * 1000,
    value: Number(text.replace('Inf', 'Infinity')),
  }));
}

/** @type {(target: Target, series: Series, step: number) => Frame} */
function seriesFrame(target, series, step) {
  const labels = series.metric;
  const legend = target.legendFormat.replace(/{{(\w+)}}/g, (_, label) => labels[label] ?? '');
  const config = { displayNameFromDS: legend === '__auto' ? undefined : legend };
  const points = samples(series);
  return grafana.createDataFrame({
    refId: target.refId,
    fields: [
      { name: 'Time', type: FieldType.time, config: { interval: step * 1000 }, values: points.map((one) => one.time) },
      { name: 'Value', type: FieldType.number, config, labels, values: points.map((one) => one.value) },
    ],
  });
}

/** @type {(result: Series[], valueName: string) => Frame} */
function tableFrame(result, valueName) {
  const rows = result.flatMap((series) => samples(series).map((sample) => ({ ...sample, labels: series.metric })));
  const labels = new Set(result.flatMap((series) => Object.keys(series.metric).sort()));
  return grafana.createDataFrame({
    fields: [
      { name: 'Time', type: FieldType.time, values: rows.map((row) => row.time) },
      ...[...labels].map((name) => ({ name, type: FieldType.string, values: rows.map((row) => row.labels[name] ?? '') })),
      { name: valueName, type: FieldType.number, values: rows.map((row) => row.value) },
    ],
  });
}

/**
 * What the Prometheus data source returns. An empty result becomes a frame without fields.
 * @type {(request: Request) => Frame[]}
 */
function dataSourceFrames({ panel, results, step }) {
  return panel.targets.flatMap((target, index) => {
    const result = results[index];
    if (target.format === 'table' && panel.targets.length > 1) {
      return [tableFrame(result, `Value #${target.refId}`)];
    }
    if (result.length === 0) {
      return [grafana.createDataFrame({ refId: target.refId, fields: [] })];
    }
    return target.format === 'table' ? [tableFrame(result, 'Value')] : result.map((one) => seriesFrame(target, one, step));
  });
}

/** @type {(name: string, values: import('@grafana/data').DisplayValue[], gaps?: string[]) => Item} */
function item(name, values, gaps = []) {
  const colours = values.map(({ color }) => grafana.colorManipulator.asHexString(color ?? grafana.FALLBACK_COLOR));
  return {
    name,
    texts: values.map(grafana.formattedValueToString),
    colours: colours.map((colour) => COLOUR_NAMES.get(colour) ?? colour),
    gaps: [...new Set(gaps)],
  };
}

/** @type {(field: Field, value: unknown) => import('@grafana/data').DisplayValue} */
function display(field, value) {
  return (field.display ?? grafana.getDisplayProcessor({ field, theme }))(value);
}

/**
 * The series as graphs and timelines prepare them: a step without a sample is null, or noValue if that is a number.
 * @type {(frames: Frame[], request: Request) => {name: string, field: Field, gaps: string[]}[]}
 */
function plotted(frames, { start, end }) {
  return frames
    .filter((frame) => frame.length > 0)
    .map((frame) => {
      const filled = grafana.applyNullInsertThreshold({ frame, refFieldPseudoMin: start * 1000, refFieldPseudoMax: end * 1000 });
      const field = grafana.nullToValue(filled).fields[1];
      const values = field.values.map((value) => (Number.isFinite(value) ? value : null));
      const gaps = values.filter((_, index) => !Number.isFinite(filled.fields[1].values[index]));
      return {
        name: grafana.getFieldDisplayName(frame.fields[1], frame, frames),
        field: { ...field, values, state: {} },
        gaps: gaps.map((value) => grafana.formattedValueToString(display(field, value))),
      };
    });
}

/**
 * A timeline that merges values and takes its colours from thresholds names each state after its threshold.
 * @type {(field: Field, value: number) => import('@grafana/data').DisplayValue}
 */
function thresholdState(field, value) {
  const steps = field.config.thresholds?.steps ?? [];
  const step = grafana.getActiveThreshold(value, steps);
  const text = step === steps[0] ? `< ${steps[1]?.value}` : `${step.value}+`;
  return { text, numeric: NaN, color: theme.visualization.getColorByName(step.color) };
}

/** @type {Record<string, (frames: Frame[], request: Request) => Item[]>} */
const PANELS = {
  stat: (data, { panel: { fieldConfig, options } }) =>
    grafana
      .getFieldDisplayValues({ data, fieldConfig, reduceOptions: options.reduceOptions, replaceVariables: String, theme })
      .map((value) => item(value.display.title ?? '', [value.display])),
  timeseries: (frames, request) =>
    plotted(frames, request).map(({ name, field, gaps }) => {
      const reducers = request.panel.options.legend.calcs;
      const reduced = grafana.reduceField({ field, reducers });
      return item(name, reducers.map((reducer) => display(field, reduced[reducer])), gaps);
    }),
  'state-timeline': (frames, request) =>
    plotted(frames, request).map(({ name, field }) => {
      const byThreshold = (request.panel.options.mergeValues ?? true) && field.config.color?.mode === 'thresholds';
      const states = field.values.filter((value, index) => value !== null && value !== field.values[index - 1]);
      return item(name, states.map((value) => (byThreshold ? thresholdState : display)(field, value)));
    }),
  heatmap: (frames, request) => plotted(frames, request).map(({ name }) => item(name, [])),
  table: (frames) =>
    frames.flatMap((frame) =>
      frame.fields.map((field) => {
        const cells = field.values.map((value) => display(field, value));
        const gaps = cells.filter((_, row) => (field.values[row] ?? '') === '').map(grafana.formattedValueToString);
        return item(grafana.getFieldDisplayName(field, frame, frames), cells, gaps);
      }),
    ),
};

/** @type {(request: Request) => Promise<Text>} */
async function text(request) {
  const { type, fieldConfig, transformations = [] } = request.panel;
  // JSON has no -Infinity, so a dashboard stores the lowest threshold as null.
  for (const step of fieldConfig.defaults.thresholds?.steps ?? []) {
    step.value ??= -Infinity;
  }
  const data = await lastValueFrom(grafana.transformDataFrame(transformations, dataSourceFrames(request)));
  const frames = grafana.applyFieldOverrides({ data, fieldConfig, replaceVariables: String, theme, timeZone: 'utc' });
  const items = PANELS[type](frames, request);
  if (items.length > 0) {
    return { message: null, items };
  }
  const lacksTime = type === 'state-timeline' && frames.length > 0;
  return { message: lacksTime ? 'Data does not have a time field' : (fieldConfig.defaults.noValue ?? 'No data'), items };
}

/** @type {() => Promise<void>} */
async function main() {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    console.log(JSON.stringify(await text(JSON.parse(line))));
  }
}

main();
