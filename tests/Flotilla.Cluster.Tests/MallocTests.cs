using System.Globalization;
using Flotilla.Cluster.Tests.Harness;

namespace Flotilla.Cluster.Tests;

/// <summary>The limit of glibc's arenas has no effect if the program sets it too late, and only a real process shows that.</summary>
public sealed class MallocTests
{
    /// <summary>glibc reserves this much address space for an arena, at a multiple of the same size.</summary>
    private const long ArenaBytes = 64 << 20;

    [Theory]
    [InlineData(2)]
    [InlineData(16)]
    public async Task The_threads_of_a_node_share_the_arenas_that_the_runtime_has_created(int cores)
    {
        await using var cluster = new TestCluster(1);
        var node = cluster.Nodes[0];
        node.Under = ["env", "-u", "MALLOC_ARENA_MAX", $"DOTNET_PROCESSOR_COUNT={cores}"];
        await cluster.StartAsync();
        await cluster.OpenAsync();

        var mappings = File.ReadLines($"/proc/{node.Process!.Id}/maps").Select(Mapping.Parse).ToList();
        Assert.SkipUnless(mappings.Exists(static one => one.Path.EndsWith("/libc.so.6", StringComparison.Ordinal)), "needs glibc");

        // Without the limit, a node on two cores has 15 beside the main arena.
        Assert.InRange(mappings.Zip(mappings.Skip(1)).Count(static pair => IsArena(pair.First, pair.Second)), 1, 7);
    }

    private static bool IsArena(Mapping used, Mapping reserved) =>
        used is { Access: "rw-p", Path: "" } && used.Start % ArenaBytes == 0
        && reserved is { Access: "---p" } && reserved.End == used.Start + ArenaBytes;

    private sealed record Mapping(long Start, long End, string Access, string Path)
    {
        public static Mapping Parse(string line)
        {
            var fields = line.Split(' ', 6, StringSplitOptions.TrimEntries);
            var addresses = Array.ConvertAll(
                fields[0].Split('-'), static text => long.Parse(text, NumberStyles.HexNumber, CultureInfo.InvariantCulture));
            return new Mapping(addresses[0], addresses[1], fields[1], fields.ElementAtOrDefault(5) ?? "");
        }
    }
}
