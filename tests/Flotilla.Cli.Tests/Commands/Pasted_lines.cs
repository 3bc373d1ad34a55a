using System.Diagnostics;
using Flotilla.Cli.Commands;
using Flotilla.Contracts;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>Command lines that the program shows, for people to paste.</summary>
public sealed class Pasted_lines
{
    [Theory]
    [InlineData("n1")]
    [InlineData("")]
    [InlineData("=ls")]
    [InlineData("$(id)`id`;id|id&id>x<y*?!#~{a,b}")]
    [InlineData("it's \\ \"quoted\"")]
    [InlineData("line\nnext\t\u001b[201~\u009bé'\\")]
    public async Task A_shell_reads_each_word_as_it_was(string word)
    {
        Needs.Linux();
        var line = ShellLine.Word(word);
        Assert.DoesNotContain(line, char.IsControl);
        var shell = await Process.RunAndCaptureTextAsync("bash", ["-c", $"printf %s {line}"], TestContext.Current.CancellationToken);
        Assert.Equal(word, shell.StandardOutput);
    }

    [Fact]
    public void What_looks_like_a_flag_follows_two_dashes()
    {
        Assert.Equal("flotilla remove-node n1", ShellLine.Of("flotilla remove-node", "n1"));
        Assert.Equal("flotilla put -- k --ttl=1s", ShellLine.Of("flotilla put", "k", "--ttl=1s"));
    }

    [Fact]
    public void Every_command_takes_two_dashes_before_its_arguments()
    {
        foreach (var command in CommandList.Make().Where(static command => command.Arguments.Count > 0))
        {
            string[] words = [.. command.Arguments.Select(static (_, place) => $"--word{place}")];
            var parse = Application.Parse([command.Name, "--", .. words]);
            Assert.True(parse.Errors.Count == 0, $"{command.Name}: {string.Join(", ", parse.Errors)}");
            Assert.Equal(words, command.Arguments.SelectMany(argument =>
                parse.CommandResult.Children.OfType<System.CommandLine.Parsing.ArgumentResult>()
                    .Single(result => result.Argument.Name == argument.Name).Tokens.Select(static token => token.Value)));
        }
    }
}
