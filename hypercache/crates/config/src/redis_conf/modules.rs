//! `loadmodule`, for the modules that the images of Redis, Redis Stack and Valkey bundle.

use std::path::Path;

use crate::notice::Place;
use crate::redis_conf::Translation;
use crate::redis_conf::translation::unsupported;

/// The file name of each module, without `lib` and the extension, and the commands of it that a node lacks.
const BUNDLED: [(&str, Option<&str>); 10] = [
    ("rejson", None),
    ("json", None),
    ("redisbloom", None),
    ("valkey_bloom", None),
    ("redisearch", None),
    ("search", None),
    ("rediscompat", None),
    ("redistimeseries", Some("TS.*")),
    ("redisgears", Some("TFUNCTION and TFCALL")),
    ("redisgraph", Some("GRAPH.*")),
];

/// The arguments of the search module that change results, and their directives. The others are tuning.
const SEARCH_ARGUMENTS: [(&str, &str); 9] = [
    ("DEFAULT_DIALECT", "search-default-dialect"),
    ("DEFAULT_SCORER", "search-default-scorer"),
    ("EXTLOAD", "search-ext-load"),
    ("MAXAGGREGATERESULTS", "search-max-aggregate-results"),
    ("MAXSEARCHRESULTS", "search-max-search-results"),
    ("MINPREFIX", "search-min-prefix"),
    ("MINSTEMLEN", "search-min-stem-len"),
    ("ON_TIMEOUT", "search-on-timeout"),
    ("TIMEOUT", "search-timeout"),
];

/// `loadmodule PATH ARGUMENT...`. The file is not read, so it need not exist.
pub fn load(translation: &mut Translation, place: &Place, values: &[String]) -> Result<(), String> {
    let (path, arguments) = values.split_first().ok_or("has no value")?;
    let stem = Path::new(path).file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
    let stem = stem.strip_prefix("lib").unwrap_or(stem);
    translation.files.has_json |= stem.to_ascii_lowercase().ends_with("json");
    let reason = "modules cannot be loaded; JSON, search and the probabilistic types are built in";
    match BUNDLED.iter().find(|(name, _)| name.eq_ignore_ascii_case(stem)) {
        None => return Err(unsupported(reason)),
        Some((name, Some(commands))) => {
            let warning = format!("{name} is not loaded, so {commands} are unknown commands");
            translation.warn(place, "loadmodule", warning);
        }
        Some((name, None)) if name.ends_with("search") => {
            for [argument, value] in arguments.array_windows() {
                let known = SEARCH_ARGUMENTS.iter().find(|(known, _)| known.eq_ignore_ascii_case(argument));
                if let Some((_, directive)) = known {
                    translation.apply(place, directive.as_bytes(), &[value.clone().into_bytes()]);
                }
            }
        }
        Some(_) if arguments.is_empty() => {}
        Some((name, None)) => {
            return Err(unsupported(&format!("{name} is built in, and takes no arguments")));
        }
    }
    Ok(())
}
