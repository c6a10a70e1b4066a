"""Prepares the embeddings of the search benchmark. The first run requires pip, apt-get, dpkg-deb and Hugging Face.

The texts are the shortest distinct definitions in WordNet 3.0 (Princeton University), shuffled and split into
disjoint sets. Each set is a file of little-endian float32 vectors from sentence-transformers/all-MiniLM-L6-v2.
"""

import fcntl
import itertools
import pathlib
import random
import subprocess
import sys
import tempfile
from typing import Any

from compression_corpora import PIP, unpack_debian_packages

DIMENSION = 384
VECTOR_BYTES = 4 * DIMENSION
SETS = {"queries": 1_000, "documents": 50_000, "replacements": 50_000}
# The ONNX export of the model, which runs without PyTorch.
MODEL = "Xenova/all-MiniLM-L6-v2"
PACKAGES = ["faiss-cpu==1.16.1", "huggingface_hub==2.8.0", "numpy==2.4.6", "onnxruntime==1.32.0", "tokenizers==1.0.1"]
BATCH = 64
# An interrupted run loses this many vectors at most.
CHECKPOINT = 5_000


def use_packages(directory: str) -> None:
    """Makes `PACKAGES` importable, and installs them in `directory` if they are missing."""
    target = pathlib.Path(directory, "search-packages")
    if not target.exists():
        subprocess.run([*PIP, "install", "--only-binary=:all:", f"--target={target}", *PACKAGES], check=True)
    sys.path.insert(0, str(target))


def texts(name: str) -> list[str]:
    with tempfile.TemporaryDirectory(prefix="hypercache-corpus.") as scratch:
        unpack_debian_packages(pathlib.Path(scratch), "wordnet-base")
        files = pathlib.Path(scratch, "usr/share/wordnet").glob("data.*")
        glosses = [line.partition(" | ")[2] for file in files for line in file.read_text().splitlines()]
    # A gloss is a definition followed by quoted examples. The model ignores case.
    distinct = {gloss.partition('"')[0].strip(" ;:").lower() for gloss in glosses} - {""}
    chosen = sorted(distinct, key=lambda text: (len(text), text))[: sum(SETS.values())]
    if len(chosen) < sum(SETS.values()):
        raise RuntimeError(f"WordNet has only {len(chosen)} distinct definitions")
    random.Random(1).shuffle(chosen)
    end = dict(zip(SETS, itertools.accumulate(SETS.values()), strict=True))[name]
    return chosen[end - SETS[name] : end]


def embed(sentences: list[str]) -> bytes:
    """Applies the model, mean pooling and normalization, as sentence-transformers does."""
    import huggingface_hub
    import numpy
    import onnxruntime
    import tokenizers

    tokenizer = tokenizers.Tokenizer.from_file(huggingface_hub.hf_hub_download(MODEL, "tokenizer.json")).compile()
    settings = onnxruntime.SessionOptions()
    settings.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(huggingface_hub.hf_hub_download(MODEL, "onnx/model.onnx"), settings)
    tokens = [tokenizer.encode(sentence, padding=None).ids for sentence in sentences]
    vectors = numpy.empty((len(tokens), DIMENSION), "<f4")
    # The texts of a batch have the same number of tokens, so none is padded.
    for length in set(map(len, tokens)):
        rows = [row for row, ids in enumerate(tokens) if len(ids) == length]
        for start in range(0, len(rows), BATCH):
            batch = rows[start : start + BATCH]
            ids = numpy.array([tokens[row] for row in batch], "int64")
            inputs = {"input_ids": ids, "attention_mask": numpy.ones_like(ids), "token_type_ids": numpy.zeros_like(ids)}
            vectors[batch] = session.run(None, inputs)[0].mean(axis=1)
    return (vectors / numpy.linalg.norm(vectors, axis=1, keepdims=True)).tobytes()


def read(name: str, directory: str, count: int) -> Any:
    """Returns the start of a set as a NumPy matrix, and computes what its file lacks. Call `use_packages` first."""
    import numpy

    file = pathlib.Path(directory, f"wordnet-{name}.f32")
    if not file.exists() or file.stat().st_size < count * VECTOR_BYTES:
        print(f"preparing {file}", file=sys.stderr, flush=True)
        with file.open("ab") as output:
            fcntl.flock(output, fcntl.LOCK_EX)
            present = file.stat().st_size // VECTOR_BYTES
            output.truncate(present * VECTOR_BYTES)
            missing = texts(name)[present:count]
            for start in range(0, len(missing), CHECKPOINT):
                output.write(embed(missing[start : start + CHECKPOINT]))
                output.flush()
    return numpy.fromfile(file, "<f4", count * DIMENSION).reshape(count, DIMENSION)
