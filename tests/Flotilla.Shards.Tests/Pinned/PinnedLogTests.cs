using System.Text;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Scripting;

namespace Flotilla.Shards.Tests.Pinned;

/// <summary>Logs of released format levels mean what they meant when they were recorded (docs/internals/format-levels.md).</summary>
public sealed class PinnedLogTests
{
    public static IEnumerable<TheoryDataRow<int, string, bool>> Logs =>
        from level in PinnedLog.Levels
        from name in PinnedLog.NamesOf(level)
        from isCold in (bool[])[false, true]
        select new TheoryDataRow<int, string, bool>(level, name, isCold);

    [Theory, Slow]
    [MemberData(nameof(Logs))]
    [Trait("Hazard", "86")]
    public void A_released_log_gives_the_same_results_and_records(int level, string name, bool isCold)
    {
        var player = new LogPlayer(level, isCold);
        foreach (var pinned in PinnedLog.Read(level, name))
        {
            var expected = isCold ? pinned with { Steps = 0 } : pinned;
            var actual = player.Apply(pinned.Payload);
            if (actual != expected)
            {
                Assert.Fail(
                    $"Entry {player.Machine.LastApplied} differs from released level {level}. Make the change depend on a newer level.\n"
                    + $"{string.Join('\n', PinnedLog.CommandsOf(pinned.Payload).SelectMany(LinesOf).Take(20))}\n"
                    + $"pinned: {Shown(expected)}\nnow:    {Shown(actual)}");
            }
        }
    }

    [Fact]
    public void Every_released_command_is_pinned_alone_and_in_a_script()
    {
        Assert.Contains(FormatLevel.Oldest, PinnedLog.Levels);
        foreach (var level in PinnedLog.Levels.Where(static level => level >= FormatLevel.Oldest))
        {
            var logged = PinnedLog.NamesOf(level).SelectMany(name => PinnedLog.Read(level, name))
                .SelectMany(static entry => PinnedLog.CommandsOf(entry.Payload)).SelectMany(PinnedLog.RedisCommandsOf).ToList();
            var rows = DataCommands.All.Concat(DataCommands.OfNodes).Where(row => row.Level <= level).ToList();
            AssertPinned(rows, logged.Select(static one => one.Command), $"at level {level}");

            // A log has only the writes of a script, and its FLUSHDB as deletes of single keys.
            var called = logged.SelectMany(static one => ScriptTrace.Of(one)?.ReadCalls() ?? []).Select(static call => call.Command);
            var traced = rows.Where(static row => row is { IsWrite: true, Name: not "flushdb", Group: not DataCommands.ScriptingGroup });
            AssertPinned(traced, called, $"in a script at level {level}");
        }
    }

    private static void AssertPinned(IEnumerable<DataCommand> rows, IEnumerable<DataCommand> pinned, string place)
    {
        var missing = rows.Select(static row => row.Name).Except(pinned.Select(static row => row.Name), StringComparer.Ordinal).ToList();
        Assert.True(missing.Count == 0, $"No pinned entry has {string.Join(", ", missing)} {place}. A new command needs a new level.");
    }

    private static IEnumerable<string> LinesOf(Command command) => PinnedLog.RedisCommandsOf(command).SelectMany(ScriptTrace.Expand)
        .Select(static one => "  " + string.Join(' ', one.Arguments.Take(12).Select(Shortened)))
        .Prepend($"{command.Kind} {Shortened(command.Key)}");

    private static string Shortened(ReadOnlyMemory<byte> word) => Encoding.Latin1.GetString(word.Span[..Math.Min(word.Length, 40)]);

    private static string Shown(PinnedEntry entry) =>
        $"checksum {entry.Checksum:x16}, {entry.Steps} steps, results {entry.Results.ReplaceLineEndings("|")}";
}
