using System.Text.RegularExpressions;
using Flotilla.Bench.Scenarios;
using Flotilla.Bench.Servers;

namespace Flotilla.Bench.Tests;

/// <summary>The command line of the benchmark program.</summary>
public sealed class PlanTests
{
    [Fact]
    public void Every_command_in_the_manual_and_the_help_is_valid()
    {
        var pages = Directory.GetFiles($"{Workspace.Checkout}/docs", "*.md", SearchOption.AllDirectories)
            .Concat(Directory.GetFiles(Workspace.Checkout, "*.md"));
        var commands = pages.Select(File.ReadAllText).Append(Plan.Help)
            .SelectMany(static text => Matches(text, @"(?<=bench/run )(?!list|part)[a-z][^`#\r\n]*"))
            .ToArray();
        Assert.True(commands.Length > 20);
        Assert.All(commands, static command => Parse(command));
    }

    [Fact]
    public void Each_name_means_one_thing()
    {
        string[] names = [.. Catalog.All.Select(static scenario => scenario.Name), .. Catalog.Groups.Keys];
        Assert.Distinct(names, StringComparer.Ordinal);
        Assert.All(names, static name => Parse(name));
    }

    [Fact]
    public void The_eight_goals_share_their_clusters()
    {
        var goals = Parse("goals --on redis .").Scenarios;
        Assert.Equal(8, goals.Length);
        Assert.Single(goals.DistinctBy(static goal => (goal.Setup, goal.Sizes[Size.Nodes])));
    }

    [Fact]
    public void An_option_changes_the_scenarios_that_have_it()
    {
        var scenarios = Parse("set set-pipeline --clients 1 64 --pipeline 32").Scenarios;
        Assert.Equal([1, 64, 1, 64], scenarios.Select(static scenario => scenario.Sizes[Size.Clients]));
        Assert.Equal([1, 1, 32, 32], scenarios.Select(static scenario => scenario.Sizes.GetValueOrDefault(Size.Pipeline, 1)));
    }

    [Fact]
    public void A_later_node_flag_replaces_an_earlier_one()
    {
        var settings = NodeSettings.Merge(["--memory", "1GiB", "--shards", "2"], ["--secure", "A=b", "--memory", "4GiB"]);
        Assert.Equal("--memory 4GiB --shards 2", string.Join(' ', settings.Flags));
        Assert.Equal("A=b", Assert.Single(settings.Variables));
        Assert.True(settings.IsSecure);
    }

    [Theory]
    [InlineData("sett", "no scenario 'sett'")]
    [InlineData("--rounds 2", "name a scenario")]
    [InlineData("set --memory 1GiB", "no option --memory")]
    [InlineData("set --rounds 1.5", "whole number from 1 to 1,000, but got '1.5'")]
    [InlineData("set --seconds NaN", "got 'NaN'")]
    [InlineData("set --seconds 1,5", "got '1,5'")]
    [InlineData("set --rounds 1 2", "got '1 2'")]
    [InlineData("set --on . --on redis", "twice")]
    [InlineData("set --on", "--on needs")]
    [InlineData("idle --clients 3", "none of these scenarios has --clients")]
    [InlineData("set --on . etcd", "none of these scenarios runs on etcd")]
    [InlineData("set idle --on redis", "idle runs on none")]
    [InlineData("set --on 'redis --secure'", "only builds take flags")]
    [InlineData("set --on redis --nodes 1", "need a build")]
    [InlineData("set -- 4GiB", "expected a node flag")]
    [InlineData("modes -- --mode sync", "modes sets --mode itself")]
    public void A_wrong_command_line_is_explained(string command, string message) =>
        Assert.Contains(message, Assert.Throws<UsageException>(() => Parse(command)).Message, StringComparison.Ordinal);

    private static Plan Parse(string command) => Plan.Parse([.. Matches(command, @"'[^']*'|\S+").Select(static word => word.Trim('\''))]);

    private static IEnumerable<string> Matches(string text, string pattern) =>
        Regex.Matches(text, pattern, RegexOptions.None, Regex.InfiniteMatchTimeout).Select(static match => match.Value);
}
