"""The public API. A change here breaks other people's code: add names and optional parameters, and remove none."""

import inspect
import re
from importlib import import_module
from pathlib import Path

import pytest

from refinery.cli.reference.exports import PUBLIC, list_exports

SURFACE = {
    "refinery": """
        AnchorCallback Example UserError compare(store,first,second='',*,accept=())
        diagnose(what,after=None,**options)
        evaluate(weights,base,*,domain=(),general=(),limit=None,out=None,force=False,overrides=(),progress=None)
        export(run,step,to,*,format='',split='',columns=(),pairs=False,min_difference=0.0,license='',point='',
            overrides=(),force=False)
        init(rows,model,*,to='.',test=None,answers=None,prompt_column=None,answer_column=None,
            prompt=None,answer=None,instruction=None,system=None,rewrite=None,judge=None,judge_url=None,
            overrides=(),log=to_stderr,baseline=True,clean=None,aim=None,writer=None,writer_url=None,
        purpose=None,dry_run=False,methods=None,seeds=None,earlier=None,curves=False)
        load_plugin(path) load_spec(path,overrides=(),*,files=True) open_store(path) plan(spec)
        refine(rows,model,**options)
        repair(tuned,base,*,rows=None,out=None,progress=None,**options)
        report(specs,out=None,formats=(),*,long=False,measuring=None)
        run(spec,stages=(),progress=None,*,on='',processes=None) verdict(store,method='') view(*what,port=0)
        write_anchors(model,to,*,replay=False,count=None,overrides=(),progress=None)
    """,
    "refinery.ops": """
        Context EncoderName Example Fallback ModelName Outcome RowError RowParams Table TableParams Template
        Threshold candidates_of(example) changed(example,reason='ok',scores=None)
        created(example,reason='ok',scores=None) derived(example,*parts,taken=())
        dropped(example,reason,scores=None,detail='',transient=False)
        give_up(example,fallback,reason,scores=None,detail='') kept(example,reason='ok',scores=None)
        render(template,fields) settle(example,response,candidates,scores,reason='ok')
        sift(example,reasons,scores,fallback,reason='ok')
    """,
    "trainers.methods": """
        Conditions DistillParams Run Setup TrainJob TrainParams build_distill_trainer(run,sft_steps=0,second_rate=1.0)
        build_sft_trainer(run,loss=None) prepare_distill_rows(job,tokenizer,some=None)
    """,
    "evals.benchmarks": """
        EvaluateSpec Task generative_task(name,items,score,metrics,settings,**changes)
        item(messages,reference,**more) multiple_choice_task(name,items,settings,*,chat=False,**changes)
    """,
    "reports.sections": """
        Block Bullets Code Details Heading Mono Paragraph ReportData Strong Table format_count(n)
        format_percent(value,places=1) format_score(score)
    """,
}
DOCS = Path(__file__).parents[1] / "docs"


@pytest.mark.parametrize("package", PUBLIC)
def test_names_and_signatures_are_as_declared(package: str) -> None:
    exports = [each.name + each.parameters.replace(" ", "") for each in list_exports(package)]
    assert exports == re.findall(r"\w+(?:\((?:[^()]|\(\))*\))?", re.sub(r",\s+", ",", SURFACE[package]))


@pytest.mark.parametrize("package", PUBLIC)
def test_what_the_reference_reads_from_the_source_is_what_is_imported(package: str) -> None:
    for export in list_exports(package):
        member = getattr(import_module(package), export.name)
        assert export.summary, f"{export.name} has no docstring"
        if export.parameters:
            names = re.findall(r"[( *](\w+)(?=[=,)])", export.parameters)
            assert names == list(inspect.signature(member).parameters), export.name


def test_the_manual_imports_and_calls_only_public_names() -> None:
    text = "".join(path.read_text("utf-8") for path in [*DOCS.glob("*.md"), *DOCS.glob("*.ipynb")])
    imports = re.findall(r"from ((?:refinery|trainers|evals|reports)[\w.]*) import ([\w, ]+)", text)
    used = {(package, name) for package, names in imports for name in names.split(", ")}
    used |= {("refinery", name) for name in re.findall(r"\brefinery\.(\w+)\(", text)}
    public = {(package, name) for package in PUBLIC for name in import_module(package).__all__}
    assert len(used) > 20 and used <= public
