"""Makes a project of each C# sample of the manual: samples.py CHECKOUT FOLDER VERSION.

A comment "=> TEXT" says what a line prints. The project's file "prints" has these texts. A sample that serves is followed by
a block of commands, which goes into its file "commands".
"""
import re
import sys
from pathlib import Path

root, folder, version = Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3]
known = dict(re.findall(r'Include="(.*?)" Version="(.*?)"', (root / "Directory.Packages.props").read_text()))
names = []
for page in [root / "README.md", *sorted((root / "docs").rglob("*.md"))]:
    blocks = re.findall(r"^```(\w*)\n(.*?)^```$", page.read_text(), re.M | re.S)
    for number, place in enumerate(i for i, (language, _) in enumerate(blocks) if language == "csharp"):
        code = blocks[place][1]
        name = page.stem.lower() + (str(number + 1) if number else "")
        packages = {package: version for package in re.findall(r"^using (Flotilla\.\w+)", code, re.M)}
        sdk = "Microsoft.NET.Sdk.Web" if "WebApplication" in code else "Microsoft.NET.Sdk"
        if "Flotilla.Orleans" in packages:
            packages["Microsoft.Orleans.Server"] = known["Microsoft.Orleans.Server"]
        if "Flotilla.Aspire" in packages:
            sdk = "Aspire.AppHost.Sdk/" + known["Aspire.Hosting"]
        references = "".join(f'<PackageReference Include="{package}" Version="{at}" />' for package, at in packages.items())
        project = folder / name
        project.mkdir(parents=True)
        (project / "Program.cs").write_text(code)
        (project / f"{name}.csproj").write_text(f"""<Project Sdk="{sdk}">
  <PropertyGroup>
    <OutputType>Exe</OutputType>
    <TargetFramework>net10.0</TargetFramework>
    <ImplicitUsings>enable</ImplicitUsings>
    <Nullable>enable</Nullable>
    <TreatWarningsAsErrors>true</TreatWarningsAsErrors>
    <NoWarn>ASPIRE010</NoWarn>
    <NuGetAudit>false</NuGetAudit>
    <IsAotCompatible>{list(packages) == ["Flotilla.Client"]}</IsAotCompatible>
  </PropertyGroup>
  <ItemGroup>{references}</ItemGroup>
</Project>
""")
        if ".Run();" in code:
            (project / "commands").write_text(blocks[place + 1][1])
        else:
            (project / "prints").write_text("".join(text + "\n" for text in re.findall(r"// => (.*)", code)))
        names.append(name)

projects = "".join(f'<Project Path="{name}/{name}.csproj" />' for name in names)
(folder / "samples.slnx").write_text(f"<Solution>{projects}</Solution>\n")
