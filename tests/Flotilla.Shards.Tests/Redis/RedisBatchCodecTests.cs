using System.Text;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using static Flotilla.Shards.Tests.Redis.Batches;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests.Redis;

public sealed class RedisBatchCodecTests
{
    [Fact]
    public void The_format_on_disk_never_changes() =>
        Assert.Equal(
            "050000000000000000" + "01" + "0C" + "016B" + "8008" + "1A"
            + "01" + "0177" + "01000203" + "02" + "03676574" + "016B" + "03" + "06415050454E44" + "016B" + "0176",
            Convert.ToHexString(
                CommandCodec.Encode(0, [Guarded([("w", new Version(1, 0, 2, 3))], "get k", "APPEND k v") with { MaxValueBytes = 1024 }])));

    [Fact]
    public void What_was_encoded_is_decoded_and_damage_is_noticed_or_harmless()
    {
        var (random, refused) = (new SplitMix64(7), 0);
        var names = DataCommand.All.Where(static c => !c.IsOfDatabase).OrderBy(static c => c.Name, StringComparer.Ordinal).ToArray();
        for (var round = 0; round < 2000; round++)
        {
            var commands = Enumerable.Range(0, 1 + (int)random.Below(5)).Select(_ => Draw(ref random, names)).ToArray();
            var watched = new (ReadOnlyMemory<byte> Key, Version Version)[random.Below(3)];
            for (var i = 0; i < watched.Length; i++)
            {
                watched[i] = (Bytes(ref random, 1), new Version(1, 0, (ulong)random.Below(300), 2));
            }

            var batch = RedisBatch.Of(commands, watched);
            Assert.Equal(Shown(commands), Shown(RedisBatch.Decode(in batch).Commands.Select(static c => c.Arguments)));
            Assert.Equal(watched.Select(Shown), RedisBatch.Decode(in batch).Watched.Select(Shown), StringComparer.Ordinal);

            var damaged = batch.Value.ToArray();
            damaged[random.Below(damaged.Length)] ^= (byte)(1 + random.Below(255));
            refused += IsRefused(damaged) ? 1 : 0;
            Assert.False(IsRefused(batch.Value));
            Assert.True(IsRefused(batch.Value[..^1]));
        }

        Assert.InRange(refused, 500, 1999);
    }

    [Fact]
    public void What_is_no_batch_is_refused()
    {
        foreach (var batch in new[]
        {
            Batch(), Batch("FOO k"), Batch("GET"), Batch("GET a b"), Batch("GET k", "SET k"), Batch("GET "), Batch("MSET a 1 "),
            Guarded([("", Version.None)], "GET k"), Batch([.. Enumerable.Repeat("GET k", RedisBatch.MaxCommands + 1)]),
            Batch("DEL " + string.Join(' ', Enumerable.Repeat("k", RedisBatch.MaxArguments))),
        })
        {
            Assert.True(IsRefused(batch.Value));
        }

        // Counts that promise more than there is must not cost memory.
        Assert.True(IsRefused(Convert.FromHexString("FFFFFFFF07")));
        Assert.True(IsRefused(Convert.FromHexString("00FFFFFFFF07" + "03646C65")));
    }

    private static ReadOnlyMemory<byte>[] Draw(ref SplitMix64 random, DataCommand[] names)
    {
        var command = names[random.Below(names.Length)];
        var count = command.Arity < 0 ? -command.Arity + (int)random.Below(4) : command.Arity;
        var arguments = new ReadOnlyMemory<byte>[count];
        arguments[0] = Encoding.ASCII.GetBytes(random.Chance(0.5) ? command.Name : command.Name.ToUpperInvariant());
        for (var at = 1; at < count; at++)
        {
            arguments[at] = Bytes(ref random, command.FindKeys is not null || command.KeysAmong(count).Contains(at) ? 1 : 0);
        }

        return arguments;
    }

    private static ReadOnlyMemory<byte> Bytes(ref SplitMix64 random, int least)
    {
        var bytes = new byte[least + random.Below(random.Chance(0.1) ? 300 : 10)];
        for (var i = 0; i < bytes.Length; i++)
        {
            bytes[i] = (byte)random.Below(256);
        }

        return bytes;
    }

    private static string Shown(IEnumerable<IReadOnlyList<ReadOnlyMemory<byte>>> commands) =>
        string.Join('\n', commands.Select(static command => string.Join(' ', command.Select(static a => Convert.ToHexString(a.Span)))));

    private static string Shown((ReadOnlyMemory<byte> Key, Version Version) watched) =>
        $"{Convert.ToHexString(watched.Key.Span)} {watched.Version}";

    private static bool IsRefused(ReadOnlyMemory<byte> batch)
    {
        try
        {
            _ = RedisBatchCodec.Decode(batch);
            return false;
        }
        catch (MalformedPayloadException)
        {
            return true;
        }
    }
}
