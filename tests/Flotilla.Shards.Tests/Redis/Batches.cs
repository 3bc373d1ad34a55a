using System.Text;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using static Flotilla.Shards.Tests.Harness.Words;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests.Redis;

/// <summary>Short ways to write batches, and to read their replies.</summary>
internal static class Batches
{
    /// <summary>A batch of commands whose words have no spaces.</summary>
    public static Command Batch(params string[] commands) => Guarded([], commands);

    public static Command Guarded((string Key, Version Version)[] watched, params string[] commands) =>
        RedisBatch.Of(
            [.. commands.Select(ArgumentsOf)],
            [.. watched.Select(static watch => ((ReadOnlyMemory<byte>)B(watch.Key), watch.Version))]);

    public static ReadOnlyMemory<byte>[] ArgumentsOf(string command) =>
        [.. command.Split(' ').Select(static word => (ReadOnlyMemory<byte>)B(word))];

    /// <summary>All replies in the notation of the recordings.</summary>
    public static string Replies(in CommandResult result) =>
        string.Join(' ', RedisBatch.RepliesOf(in result).Select(static reply => RecordedLine.Shown(reply.Span, isResp3: true)));

    public static string Long(int bytes) => new StringBuilder().Insert(0, "x", bytes).ToString();
}
