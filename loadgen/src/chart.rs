//! The charts of the HTML report.

use hypercache_base::chart;
use hypercache_base::chart::{Axis, BOTTOM, Line, TOP, escape};

pub struct Chart {
    pub title: &'static str,
    /// The name and the values of each line.
    pub lines: Vec<(&'static str, Vec<f64>)>,
    /// Whether the y axis is logarithmic.
    pub logarithmic: bool,
    /// Formats a y value.
    pub format_y: fn(f64) -> String,
}

impl Chart {
    /// Draws each line's values at `places`, which have an x value and a name. Returns an empty string if there is no
    /// data. A logarithmic scale ignores values up to 0.
    pub fn render(&self, across: &Axis, places: &[(f64, String)]) -> String {
        let values = self.lines.iter().flat_map(|(_, values)| values).copied();
        let values = values.filter(|value| !self.logarithmic || *value > 0.0);
        let Some(peak) = values.clone().reduce(f64::max) else { return String::new() };
        let up = if self.logarithmic {
            Axis::logarithmic(values.fold(peak, f64::min), peak, &self.format_y)
        } else {
            Axis::up_to(peak, 1.0, &self.format_y)
        };
        let line = |(name, values): &(&str, Vec<f64>)| Line {
            name: (*name).to_owned(),
            note: String::new(),
            points: places.iter().zip(values).map(|((x, _), y)| Some((*x, *y))).collect(),
        };
        let lines = Vec::from_iter(self.lines.iter().map(line));
        chart::figure(self.title, across, &up, &lines, &self.tooltips(across, places))
    }

    /// A band around each place, whose tooltip has the values there.
    fn tooltips(&self, across: &Axis, places: &[(f64, String)]) -> String {
        let (mut bands, mut from) = (String::new(), across.x(places[0].0));
        for (at, (x, place)) in places.iter().enumerate() {
            let to = across.x(places.get(at + 1).map_or(*x, |(next, _)| f64::midpoint(*x, *next)));
            let values = self.lines.iter().map(|(name, y)| format!("\n{name}: {}", (self.format_y)(y[at])));
            let (width, text) = ((to - from).max(1.0), escape(&String::from_iter(values)));
            bands += &format!(
                r#"<rect class="hit" x="{from:.1}" y="{TOP}" width="{width:.1}" height="{}"><title>{place}{text}</title></rect>"#,
                BOTTOM - TOP
            );
            from = to;
        }
        bands
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(values: &[f64], logarithmic: bool) -> String {
        let format_y = |value: f64| value.to_string();
        let places = Vec::from_iter((0..values.len()).map(|at| (at as f64, format!("{at} s"))));
        let chart = Chart { title: "t", lines: vec![("a<b", values.to_vec())], logarithmic, format_y };
        chart.render(&Axis::up_to(2.0, 1.0, &format_y), &places)
    }

    #[test]
    fn the_axis_covers_the_values_and_each_has_a_tooltip() {
        let svg = render(&[0.0, 930.0, 470.0], false);
        assert!(svg.contains(">1000<") && svg.contains("<title>1 s\na&lt;b: 930<"), "{svg}");
        let svg = render(&[0.0, 0.5, 20.0], true);
        assert!(svg.contains(">0.1<") && svg.contains(">100<"), "{svg}");
    }

    #[test]
    fn empty_and_single_point_charts_render() {
        assert_eq!(render(&[], false), "");
        assert_eq!(render(&[0.0], true), "");
        assert!(!render(&[0.0], false).contains("NaN"));
    }
}
