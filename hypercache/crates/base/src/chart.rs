//! Draws line charts as inline SVG, for HTML pages without scripts.

/// The style of the charts. A page defines the colors `--dim` and `--grid`, and puts its charts in an element of the
/// class `charts`.
pub const STYLE: &str = include_str!("chart.css");

/// The left edge of the plot, in an image of 560 by 190 units.
const LEFT: f64 = 62.0;
const RIGHT: f64 = 548.0;
pub const TOP: f64 = 20.0;
pub const BOTTOM: f64 = 168.0;

/// The style has this many line colors.
pub const LINES_MAX: usize = 8;

pub struct Axis {
    pub from: f64,
    pub to: f64,
    pub is_logarithmic: bool,
    /// The values that have a grid line, with their labels.
    pub ticks: Vec<(f64, String)>,
}

impl Axis {
    /// From zero to the lowest round number that is at least `peak` and whose half is round too. Round numbers are
    /// counted in `unit`.
    pub fn up_to(peak: f64, unit: f64, label: &dyn Fn(f64) -> String) -> Self {
        let power = 10_f64.powf((peak / unit).log10().floor()) * unit;
        let round = [1.0, 2.0, 3.0, 4.0, 6.0, 8.0].map(|it| it * power).into_iter().find(|it| *it >= peak);
        let to = if peak > 0.0 { round.unwrap_or(10.0 * power) } else { 1.0 };
        let ticks = [0.0, to / 2.0, to].map(|value| (value, label(value)));
        Self { from: 0.0, to, is_logarithmic: false, ticks: ticks.into() }
    }

    /// The powers of ten around two positive numbers.
    pub fn logarithmic(lowest: f64, peak: f64, label: &dyn Fn(f64) -> String) -> Self {
        let exponents = lowest.log10().floor() as i32..=peak.log10().floor() as i32 + 1;
        let (from, to) = (10_f64.powi(*exponents.start()), 10_f64.powi(*exponents.end()));
        let ticks = exponents.map(|exponent| 10_f64.powi(exponent)).map(|value| (value, label(value)));
        Self { from, to, is_logarithmic: true, ticks: ticks.collect() }
    }

    /// The position of a value on a horizontal axis.
    pub fn x(&self, value: f64) -> f64 {
        LEFT + (RIGHT - LEFT) * self.share(value)
    }

    fn y(&self, value: f64) -> f64 {
        BOTTOM - (BOTTOM - TOP) * self.share(value)
    }

    fn share(&self, value: f64) -> f64 {
        debug_assert!(self.from < self.to, "an axis has a length");
        let scale = if self.is_logarithmic { f64::log10 } else { std::convert::identity };
        (scale(value.clamp(self.from, self.to)) - scale(self.from)) / (scale(self.to) - scale(self.from))
    }
}

pub struct Line {
    pub name: String,
    /// Follows the name in the legend.
    pub note: String,
    /// Sorted by x. `None` leaves a gap.
    pub points: Vec<Option<(f64, f64)>>,
}

impl Line {
    fn path(&self, across: &Axis, up: &Axis) -> String {
        let (mut path, mut last) = (String::new(), None);
        for point in &self.points {
            let point = point.map(|(x, y)| (across.x(x), up.y(y)));
            path += &match (last, point) {
                (_, None) => String::new(),
                (None, Some((x, y))) => format!("M{x:.1} {y:.1}"),
                (Some((same, _)), Some((x, y))) if x == same => format!("V{y:.1}"),
                (Some((_, same)), Some((x, y))) if y == same => format!("H{x:.1}"),
                (_, Some((x, y))) => format!("L{x:.1} {y:.1}"),
            };
            last = point;
        }
        path
    }
}

/// A chart with its title and legend. `marks` are SVG elements, which are drawn behind the lines.
pub fn figure(title: &str, across: &Axis, up: &Axis, lines: &[Line], marks: &str) -> String {
    debug_assert!(lines.len() <= LINES_MAX);
    let (mut svg, mut legend) = (String::new(), String::new());
    for (value, label) in &across.ticks {
        let (x, label) = (across.x(*value), escape(label));
        svg += &format!(r#"<path class="grid" d="M{x:.1} {TOP}V{BOTTOM}"/>"#);
        svg += &format!(r#"<text x="{x:.1}" y="184" text-anchor="middle">{label}</text>"#);
    }
    for (value, label) in &up.ticks {
        let (y, label) = (up.y(*value), escape(label));
        svg += &format!(r#"<path class="grid" d="M{LEFT} {y:.1}H{RIGHT}"/>"#);
        svg += &format!(r#"<text x="56" y="{:.1}" text-anchor="end">{label}</text>"#, y + 4.0);
    }
    svg += marks;
    for (at, line) in lines.iter().enumerate() {
        let (name, note) = (escape(&line.name), escape(&line.note));
        svg += &format!(r#"<path class="line c{at}" d="{}"/>"#, line.path(across, up));
        legend += &format!(r#"<li><i class="c{at}"></i>{name} <small>{note}</small></li>"#);
    }
    let title = escape(title);
    format!(
        r#"<figure><figcaption>{title}</figcaption><svg viewBox="0 0 560 190" role="img" aria-label="{title}">{svg}</svg><ul>{legend}</ul></figure>"#
    )
}

/// Escapes text for HTML content and attribute values.
pub fn escape(text: &str) -> String {
    // The ampersand comes first, because the entities contain one.
    let entities = [('&', "&amp;"), ('<', "&lt;"), ('>', "&gt;"), ('"', "&quot;"), ('\'', "&#39;")];
    entities.into_iter().fold(text.to_owned(), |text, (character, entity)| text.replace(character, entity))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(axis: &Axis) -> String {
        Vec::from_iter(axis.ticks.iter().map(|(_, label)| label.as_str())).join(" ")
    }

    #[test]
    fn axes_end_at_round_numbers() {
        let plain = |value: f64| value.to_string();
        for (peak, unit, expected) in [
            (0.0, 1.0, "0 0.5 1"),
            (930.0, 1.0, "0 500 1000"),
            (30.0, 1.0, "0 15 30"),
            (1500.0, 1024.0, "0 1024 2048"),
        ] {
            assert_eq!(labels(&Axis::up_to(peak, unit, &plain)), expected);
        }
        assert_eq!(labels(&Axis::logarithmic(0.5, 20.0, &plain)), "0.1 1 10 100");
        assert_eq!(labels(&Axis::logarithmic(10.0, 10.0, &plain)), "10 100");
    }

    #[test]
    fn lines_stay_inside_and_have_gaps_and_text_is_escaped() {
        let label = |_| "<x".to_owned();
        let points = vec![Some((0.0, 0.0)), Some((1.0, 10.0)), None, Some((1.0, 1e6)), Some((9.0, 1e6))];
        let line = Line { name: "<x".to_owned(), note: "<x".to_owned(), points };
        let svg =
            figure("<x", &Axis::up_to(2.0, 1.0, &label), &Axis::logarithmic(1.0, 20.0, &label), &[line], "");
        assert!(
            svg.contains(r#"d="M62.0 168.0L305.0 94.0M305.0 20.0H548.0""#) && !svg.contains("<x"),
            "{svg}"
        );
    }
}
