using System.Globalization;
using System.Text;
using Flotilla.Redis;
using Flotilla.Testing.Servers;

namespace Flotilla.Shards.Tests.Redis.Comparison;

/// <summary>Random commands against Redis 8.8 (tests/redis/README.md).</summary>
public sealed class RandomComparisonTests
{
    private const int CommandsOfSeed = 4000;

    [Fact, Slow]
    public async Task Replies_are_those_of_Redis()
    {
        var seeds = Array.ConvertAll(
            (Environment.GetEnvironmentVariable("FLOTILLA_REDIS_SEEDS") ?? "1-2").Split('-'),
            static seed => int.Parse(seed, CultureInfo.InvariantCulture));
        await using var redis = await RealRedis.StartNewAsync();
        var differences = Enumerable.Range(seeds[0], seeds[^1] - seeds[0] + 1).Select(seed => FirstDifference(redis.Port, seed));
        var report = string.Join('\n', differences.OfType<string>().Take(20));
        Assert.True(report.Length == 0, report);
    }

    [Fact]
    public void All_commands_with_keys_are_compared()
    {
        var grammar = new CommandGrammar(seed: 1);
        var compared = Enumerable.Range(0, 10_000).Select(_ => DataCommand.Find(Encoding.ASCII.GetBytes(grammar.Next().Words[0])));
        var others = DataCommand.All.Where(static one => one is { IsOfDatabase: false, Group: not "scripting" }).Except(compared);
        Assert.Equal("object memory", string.Join(' ', others.Select(static command => command!.Name)));
    }

    private static string? FirstDifference(int port, int seed)
    {
        using var both = new SideBySide(port, protocol: 2 + (seed % 2));
        var grammar = new CommandGrammar((ulong)seed);
        foreach (var (tags, words) in Enumerable.Range(0, CommandsOfSeed).Select(_ => grammar.Next()).Concat(both.ReadAndDeleteAll()))
        {
            if (both.Run(tags, words) is var (theirs, ours) && theirs != ours)
            {
                var from = Math.Max(0, theirs.AsSpan().CommonPrefixLength(ours) - 40);
                return $"Seed {seed}: {Cut(string.Join(' ', words))}\n  Redis:    {Cut(theirs[from..])}\n  Flotilla: {Cut(ours[from..])}";
            }
        }

        Assert.NotEqual(0, both.Replicas.DiskReads);
        Assert.All(both.Busy, static busy => Assert.NotEqual(0, busy.Move.Arrivals));
        return both.Replicas.CollectGarbage() == 0 && both.Replicas.Multi("DBSIZE") == ":0" ? null : $"Seed {seed} leaves records behind.";
    }

    private static string Cut(string text) => text[..Math.Min(text.Length, 200)];
}
