//! Parses KNN clauses and vector ranges.

use crate::arguments::keyword;
use crate::definition::field::{EF_RUNTIME_MAX, EPSILON_MAX, Kind};
use crate::error::{Error, excerpt, invalid};
use crate::query::filters::Named;
use crate::query::parser::Parser;
use crate::query::{Clause, VectorQuery};
use crate::vector::{Algorithm, HybridPolicy};
use crate::{arguments, text};

const K_MAX: usize = 1_000_000;
const CLAUSES_MAX: usize = 16;

impl Parser<'_> {
    /// Parses what follows `=>[`, and returns K.
    pub fn knn(&mut self) -> Result<usize, Error> {
        self.require_dialect_2(self.scanner, "KNN")?;
        if !self.scanner.accept_keyword("KNN") {
            return Err(self.scanner.syntax_error());
        }
        self.scanner.skip_spaces();
        let k = arguments::count("KNN", self.term()?, 0, K_MAX)?;
        let named = self.field("@")?;
        let at = self.add_vector_query(named, None)?;
        while !self.scanner.accept("]") {
            let name = keyword(self.scanner.word().ok_or_else(|| self.scanner.syntax_error())?);
            self.scanner.skip_spaces();
            let value = self.term()?;
            self.set_vector_attribute(at, &name, value)?;
        }
        if self.scanner.accept_pair("=>", "{") {
            while let Some((name, value)) = self.attribute()? {
                self.set_vector_attribute(at, &name, value)?;
            }
        }
        let name = &self.definition.fields[named.field].name;
        self.vectors[at].alias.get_or_insert_with(|| [b"__", &name[..], b"_score"].concat().into());
        Ok(k)
    }

    /// Parses what follows `VECTOR_RANGE`.
    pub fn vector_range(&mut self, named: Named<'_>) -> Result<Clause, Error> {
        self.require_dialect_2(named.place, "VECTOR_RANGE")?;
        let radius = self.number()?;
        if radius < 0.0 {
            return Err(invalid!("Error parsing vector similarity query: negative radius ({radius}) given"));
        }
        let at = self.add_vector_query(named, Some(radius))?;
        self.scanner.expect("]").map(|()| Clause::VectorRange(at))
    }

    /// Reads `$vector`, and returns the position of the new query.
    fn add_vector_query(&mut self, named: Named<'_>, radius: Option<f64>) -> Result<usize, Error> {
        Error::check_limit("The number of vector clauses", self.vectors.len() + 1, CLAUSES_MAX)?;
        let Kind::Vector(field) = self.definition.fields[named.field].kind else {
            return Err(named.place.error("Expected a VECTOR field"));
        };
        self.scanner.skip_spaces();
        let name = self.scanner.name("$").ok_or_else(|| self.scanner.syntax_error())?;
        let blob = self.lookup(name)?;
        let (given, expected) = (blob.len(), field.dimension * field.element.size());
        let vector = field.element.decode(blob, field.dimension).ok_or_else(|| {
            let problem = if given == expected {
                "query vector has an element that is not finite".to_owned()
            } else {
                format!("query vector blob size ({given}) does not match index's expected size ({expected}).")
            };
            invalid!("Error parsing vector similarity query: {problem}")
        })?;
        self.vectors.push(VectorQuery { field: named.field, vector, radius, ..VectorQuery::default() });
        Ok(self.vectors.len() - 1)
    }

    pub fn set_vector_attribute(&mut self, at: usize, name: &str, value: &[u8]) -> Result<(), Error> {
        let query = &mut self.vectors[at];
        let kind = self.definition.fields[query.field].kind;
        let is_flat = matches!(kind, Kind::Vector(field) if field.algorithm == Algorithm::Flat);
        let is_knn = query.radius.is_none();
        let was_set = match name {
            "AS" | "YIELD_DISTANCE_AS" => query.alias.replace(text::unescape(value).into()).is_some(),
            "EF_RUNTIME" if is_knn && !is_flat => {
                query.ef_runtime.replace(arguments::count("EF_RUNTIME", value, 1, EF_RUNTIME_MAX)?).is_some()
            }
            "EPSILON" if !is_knn && !is_flat => {
                query.epsilon.replace(arguments::amount("EPSILON", value, EPSILON_MAX)?).is_some()
            }
            "HYBRID_POLICY" if is_knn => {
                let policy = match &*keyword(value) {
                    "BATCHES" => HybridPolicy::Batches,
                    "ADHOC_BF" => HybridPolicy::AdHoc,
                    other => return Err(invalid!("Invalid HYBRID_POLICY `{other}`")),
                };
                query.policy.replace(policy).is_some()
            }
            // A tuning hint. The graph is filtered during one traversal, so there are no batches to size.
            "BATCH_SIZE" if is_knn => arguments::count("BATCH_SIZE", value, 1, usize::MAX).map(|_| false)?,
            _ => {
                let clause = if is_knn { "KNN" } else { "VECTOR_RANGE" };
                let algorithm = if is_flat { "FLAT" } else { "HNSW" };
                return Err(invalid!(
                    "Invalid option: {name} is not supported for {clause} with {algorithm}"
                ));
            }
        };
        if was_set { Err(invalid!("Parameter {name} was specified twice")) } else { Ok(()) }
    }

    /// Checks that the names of the distances are unambiguous.
    pub fn check_aliases(&self) -> Result<(), Error> {
        let aliases: Vec<_> = self.vectors.iter().filter_map(|query| query.alias.as_deref()).collect();
        for (at, alias) in aliases.iter().enumerate() {
            if self.definition.field(alias).is_some() {
                return Err(invalid!("Property `{}` already exists in schema", excerpt(alias)));
            }
            if aliases[..at].contains(alias) {
                return Err(invalid!("Property `{}` specified more than once", excerpt(alias)));
            }
        }
        Ok(())
    }
}
