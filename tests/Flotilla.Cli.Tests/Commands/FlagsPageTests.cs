using System.CommandLine;
using System.Text;
using Flotilla.Cli.Commands;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>docs/reference/flags.md lists every command with its flags, as <c>--help</c> shows them.</summary>
public sealed class FlagsPageTests
{
    private const string Update =
        "FLOTILLA_UPDATE=1 dotnet run -c Release --project tests/Flotilla.Cli.Tests -- -class '*FlagsPageTests'";

    [Fact]
    public async Task The_page_lists_every_command_and_flag()
    {
        var path = Path.Combine(WorkTree.Root, "docs/reference/flags.md");
        var rendered = Render();
        if (Environment.GetEnvironmentVariable("FLOTILLA_UPDATE") == "1")
        {
            await File.WriteAllTextAsync(path, rendered, TestContext.Current.CancellationToken);
        }

        Assert.True(
            await File.ReadAllTextAsync(path, TestContext.Current.CancellationToken) == rendered,
            $"docs/reference/flags.md is not what --help shows. Regenerate it and commit it: {Update}");
    }

    private static string Render()
    {
        var commands = CommandList.Make();
        var page = new StringBuilder(
            $"""
            # All commands and flags

            {string.Join(" · ", commands.Select(static command => $"[{command.Name}](#{command.Name})"))}

            This page lists every command with its examples, flags and default values, as `--help` shows them.
            [Command line](cli.md) explains how the commands behave.

            """);
        // A flag that several commands have in the same words is described once: with the common flags, or at `node`.
        var common = commands.Single(static command => command.Name == "status").Options.Where(IsShown).Select(Row).ToArray();
        var ofNode = commands.Single(static command => command.Name == "node").Options.Where(IsShown).Select(Row).ToHashSet();
        page.Append("\n## Common flags\n\nCommands that connect to a cluster accept these flags:\n\n").Append(Table(common));
        foreach (var command in commands)
        {
            var arguments = command.Arguments.Select(static argument =>
                argument.Arity.MinimumNumberOfValues == 0
                    ? $" [{argument.Name}]"
                    : $" {argument.Name}");
            page.Append($"\n## {command.Name}\n\n`flotilla {command.Name}{string.Concat(arguments)}`: {Cell(command.Description)}\n");
            page.Append("\n```bash\n");
            var width = command.Examples.Where(static (_, i) => i % 2 == 0).Max(static line => line.Length);
            for (var i = 0; i + 1 < command.Examples.Count; i += 2)
            {
                page.Append($"{command.Examples[i].PadRight(width)}   # {command.Examples[i + 1]}\n");
            }

            page.Append("```\n");
            var rows = command.Options.Where(IsShown).Select(Row).ToArray();
            var asCommon = rows.Intersect(common).ToArray();
            var asNode = command.Name == "node" ? [] : rows.Except(common).Where(ofNode.Contains).ToArray();
            var own = command.Arguments.Select(static argument => new Described(argument.Name, argument.Description))
                .Concat(rows.Except(asCommon).Except(asNode))
                .ToArray();
            page.Append(own.Length == 0 ? "" : "\n" + Table(own));
            page.Append(asNode.Length == 0 ? "" : $"\nThis command also accepts these flags of [node](#node): {Names(asNode)}\n");
            page.Append(asCommon.Length == 0 ? ""
                : asCommon.Length == common.Length ? "\nThis command accepts the [common flags](#common-flags).\n"
                : $"\nThis command accepts these [common flags](#common-flags): {Names(asCommon)}\n");
        }

        return page.Append($"\n<!-- This page is generated from the code. To update it, run: {Update} -->\n").ToString();
    }

    private static bool IsShown(Option option) => !option.Hidden;

    private static Described Row(Option option) =>
        new(option.HelpName is { } value ? $"{option.Name} {value}" : option.Name, option.Description);

    private static string Names(IEnumerable<Described> rows) => string.Join(' ', rows.Select(static row => $"`{row.Name.Split(' ')[0]}`"));

    private static string Table(IEnumerable<Described> rows) =>
        "| Argument or flag | Description |\n|---|---|\n"
            + string.Concat(rows.Select(static row => $"| `{Cell(row.Name)}` | {Cell(row.Text)} |\n"));

    private static string Cell(string? text) => (text ?? "").Replace("|", "\\|", StringComparison.Ordinal).ReplaceLineEndings(" ");

    private sealed record Described(string Name, string? Text);
}
