"""Makes projects of the C# samples of the manual: samples.py CHECKOUT FOLDER VERSION.

A comment "=> TEXT" says what a line prints. The project's file "prints" has these texts. A sample that serves is followed by
a block of commands, which goes into its file "commands".

Samples that need only the client share the project "together", since each project costs a run of the
compiler. Those with a token run only with the argument "secure". The file "secure-commands" has the block of commands before
each of them, and "secure-prints" their texts.

Console samples that use other libraries, such as Hangfire, share the project "libraries". Those libraries write logs, so its file
"prints-among" has texts that must each begin a line of the output. A sample with a [Fact] becomes an xUnit project that tests the
application of cache.md, and is marked by an empty file "tests".
"""
import re
import sys
from pathlib import Path

root, folder, version = Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3]
known = dict(re.findall(r'Include="(.*?)" Version="(.*?)"', (root / "Directory.Packages.props").read_text()))
names = []

# The packages that a sample needs if it has a using directive for one of these namespaces.
PACKAGES_BY_NAMESPACE = {
    "Hangfire": ["Hangfire.NetCore"],
    "Hangfire.Redis.StackExchange": ["Hangfire.Redis.StackExchange"],
    "Microsoft.AspNetCore.Mvc.Testing": ["Microsoft.AspNetCore.Mvc.Testing"],
    "OpenTelemetry.Trace": ["OpenTelemetry.Extensions.Hosting", "OpenTelemetry.Exporter.Console"],
    "StackExchange.Redis": ["StackExchange.Redis"],
    "Xunit": ["xunit.v3"],
}


def library_packages(code: str) -> dict[str, str]:
    """Returns the third-party packages that the code needs, with their versions."""
    namespaces = re.findall(r"^using ([\w.]+);", code, re.M)
    return {package: known[package] for namespace in namespaces for package in PACKAGES_BY_NAMESPACE.get(namespace, [])}


def add_project(name, code, usings=""):
    """Writes a project with the code as Program.cs. The using directives of the code, and those in usings, select its packages."""
    packages = {package: version for package in re.findall(r"^using (Flotilla\.\w+)", code + usings, re.M)}
    packages |= library_packages(code + usings)
    sdk = "Microsoft.NET.Sdk.Web" if "WebApplication.CreateBuilder" in code else "Microsoft.NET.Sdk"
    if "Flotilla.Orleans" in packages:
        packages["Microsoft.Orleans.Server"] = known["Microsoft.Orleans.Server"]
    if "Flotilla.Aspire" in packages:
        packages |= dict.fromkeys(["Aspire.Hosting.AppHost", "Aspire.Hosting.Dotnet"], known["Aspire.Hosting"])
    references = "".join(f'<PackageReference Include="{package}" Version="{at}" />' for package, at in packages.items())
    if "WebApplicationFactory" in code:
        references += '<ProjectReference Include="../cache/cache.csproj" />'
    project = folder / name
    project.mkdir(parents=True)
    (project / "Program.cs").write_text(code)
    (project / f"{name}.csproj").write_text(f"""<Project Sdk="{sdk}">
  <PropertyGroup>
    <OutputType>Exe</OutputType>
    <TargetFramework>net11.0</TargetFramework>
    <ImplicitUsings>enable</ImplicitUsings>
    <Nullable>enable</Nullable>
    <TreatWarningsAsErrors>true</TreatWarningsAsErrors>
    <NuGetAudit>false</NuGetAudit>
    <IsAotCompatible>{list(packages) == ["Flotilla.Client"]}</IsAotCompatible>
  </PropertyGroup>
  <ItemGroup>{references}</ItemGroup>
</Project>
""")
    names.append(name)
    return project


def prints(code):
    return "".join(text + "\n" for text in re.findall(r"// => (.*)", code))


def as_method(name, code):
    usings, rest = code.split("\n\n", 1)
    statements, types = re.split(r"^(?=\[|(?:\w+ )*(?:class|record|struct|interface|enum) )|\Z", rest, maxsplit=1, flags=re.M)
    if "JsonAsync" in code or "new JobQueue" in code:
        usings += "\n#pragma warning disable IL2026, IL3050"  # JSON by reflection. All other samples must be fit for trimming.
    return f"{usings}\nnamespace {name};\nstatic class Sample {{ public static async Task Run() {{\n{statements}}} }}\n{types}"


def calls(samples):
    return "".join(f"await {name}.Sample.Run(); " for name in samples)


def add_libraries_project(samples: dict[str, str]) -> None:
    """Writes one project that runs the samples in order. The keys are the names of their namespaces."""
    all_code = "".join(samples.values())
    project = add_project("libraries", calls(samples) + "\n", usings=all_code)
    for method, code in samples.items():
        (project / f"{method}.cs").write_text(as_method(method, code))
    (project / "prints-among").write_text(prints(all_code))


plain, secure, secure_commands = {}, {}, ""
with_libraries: dict[str, str] = {}
for page in [root / "README.md", *sorted((root / "docs").rglob("*.md"))]:
    blocks = re.findall(r"^```(\w*)\n(.*?)^```$", page.read_text(), re.M | re.S)
    for number, place in enumerate(i for i, (language, _) in enumerate(blocks) if language == "csharp"):
        code = blocks[place][1]
        name = page.stem.lower() + (str(number + 1) if number else "")
        method = name.replace("-", "_")
        needs_only_client = set(re.findall(r"^using Flotilla\.(\w+)", code, re.M)) <= {"Client", "Contracts"}
        if ".Run();" in code:
            (add_project(name, code) / "commands").write_text(blocks[place + 1][1])
        elif "[Fact]" in code:
            (add_project(name, code) / "tests").touch()
        elif library_packages(code):
            with_libraries[method] = code
        elif not needs_only_client:
            (add_project(name, code) / "prints").write_text(prints(code))
        elif "tokenFile=" in code:
            secure[method] = code
            secure_commands += blocks[place - 1][1]
        else:
            plain[method] = code

together = add_project("together", f'using Flotilla.Client;\nif (args is ["secure"]) {{ {calls(secure)}}} else {{ {calls(plain)}}}\n')
for method, code in (plain | secure).items():
    (together / f"{method}.cs").write_text(as_method(method, code))
(together / "prints").write_text(prints("".join(plain.values())))
(together / "secure-prints").write_text(prints("".join(secure.values())))
(together / "secure-commands").write_text(secure_commands)
add_libraries_project(with_libraries)

projects = "".join(f'<Project Path="{name}/{name}.csproj" />' for name in names)
(folder / "samples.slnx").write_text(f"<Solution>{projects}</Solution>\n")
