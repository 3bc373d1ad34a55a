using System.Buffers;
using Flotilla.Raft;
using Flotilla.Wire.Peers;
using Google.Protobuf;

namespace Flotilla.Wire.Tests.Peers;

[Trait("Hazard", "56")]
public sealed class PeerCodecFuzzTests
{
    [Fact, Slow]
    public void Random_bytes_throw_nothing_but_the_one_exception()
    {
        var random = new Random(11);
        for (var round = 0; round < 100_000; round++)
        {
            var bytes = new byte[random.Next(200)];
            random.NextBytes(bytes);
            FrameBudget.CheckAll(new ReadOnlySequence<byte>(bytes));
            Try(bytes, $"random bytes, round {round}");
        }
    }

    [Fact, Slow]
    public void Mutated_frames_throw_nothing_but_the_one_exception_and_what_decodes_encodes_again()
    {
        var random = new Random(12);
        var decoded = 0;
        var frames = Enumerable.Range(0, 500).Select(static seed => PeerCodec.ToProto(new RandomFrames(seed).Frame()).ToByteArray());
        byte[][] sound = [.. frames];
        for (var round = 0; round < 50_000; round++)
        {
            var bytes = sound[round % sound.Length].ToList();
            for (var i = random.Next(1, 4); i > 0 && bytes.Count > 0; i--)
            {
                Mutate(bytes, random);
            }

            decoded += Try([.. bytes], $"mutated frame, round {round}") ? 1 : 0;
        }

        // The mutations are small enough that many still make sense: else this would test the parser alone.
        Assert.True(decoded > 1000, $"only {decoded} mutated frames decoded");
    }

    [Fact, Slow]
    public void A_frame_truncated_anywhere_throws_nothing_but_the_one_exception()
    {
        for (var seed = 0; seed < 40; seed++)
        {
            var bytes = PeerCodec.ToProto(new RandomFrames(seed).Frame()).ToByteArray();
            for (var length = 0; length < bytes.Length; length++)
            {
                Try(bytes.AsSpan(0, length).ToArray(), $"seed {seed} truncated at {length}");
            }
        }
    }

    [Theory]
    [Trait("Hazard", "55")]
    [InlineData("1A00")] // envelopes
    [InlineData("1A0F090100000000000000 2A04 1A00 1000")] // an envelope around entries
    [InlineData("2200")] // calls
    [InlineData("2A041A021200")] // pages of records
    [InlineData("3A00")] // messages of gossip
    [InlineData("5200")] // messages of registers
    public void Millions_of_empty_parts_are_refused_before_they_become_objects(string hex)
    {
        var part = Convert.FromHexString(hex.Replace(" ", "", StringComparison.Ordinal));
        var frame = new byte[(4 << 20) / part.Length * part.Length];
        for (var at = 0; at < frame.Length; at += part.Length)
        {
            part.CopyTo(frame, at);
        }

        var before = GC.GetAllocatedBytesForCurrentThread();
        var refusal = Assert.Throws<PeerFormatException>(() => PeerCodec.Decode(new ReadOnlySequence<byte>(frame), new PeerFrame()));
        Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - before, 0, 100_000);
        Assert.Contains("parts", refusal.Message, StringComparison.Ordinal); // Counted, not found malformed by a parser that had begun.
    }

    [Theory]
    [Trait("Hazard", "55")]
    [InlineData(4, 8, 5)] // the keys of a read
    [InlineData(3, 5, 8)] // the route of an append
    [InlineData(18, 5)] // the problems in a report
    [InlineData(18, 6)] // the silent nodes in a report
    [InlineData(18, 3, 15)] // the databases of a replica
    public void A_long_list_inside_one_part_is_counted_too(params int[] fieldNumbers)
    {
        var item = Field(fieldNumbers[^1], []);
        byte[] frame = [.. Enumerable.Repeat(item, 1 << 20).SelectMany(static bytes => bytes)];
        for (var i = fieldNumbers.Length - 2; i >= 0; i--)
        {
            frame = Field(fieldNumbers[i], frame);
        }

        var refusal = Assert.Throws<PeerFormatException>(() => FrameBudget.Check(new ReadOnlySequence<byte>(frame)));
        Assert.Contains("parts", refusal.Message, StringComparison.Ordinal);
    }

    // Senders split their frames at 2 MiB, which are 409 reads of 1,000 one-byte keys.
    [Fact]
    public void A_full_frame_of_reads_with_short_keys_is_within_the_budget()
    {
        byte[] keys = [.. Enumerable.Repeat(Field(5, [1]), 1000).SelectMany(static bytes => bytes)];
        byte[] frame = [.. Enumerable.Repeat(Field(4, Field(8, keys)), 410).SelectMany(static bytes => bytes)];
        FrameBudget.Check(new ReadOnlySequence<byte>(frame));
    }

    [Fact, Slow]
    public void A_large_frame_of_a_correct_peer_is_within_the_budget()
    {
        var frame = new PeerFrame();
        var payload = new byte[100];
        for (ulong group = 1; group <= 100; group++)
        {
            var entries = Enumerable.Range(1, 1000).Select(i => new Entry(new((ulong)i), new(1), EntryKind.Command, payload)).ToArray();
            frame.Messages.Add(new PeerEnvelope(new(group), new AppendEntries(new(1), default, default, entries, default, 0)));
        }

        Assert.True(Try(PeerCodec.ToProto(frame).ToByteArray(), "a large frame"));
    }

    private static byte[] Field(int number, byte[] content)
    {
        using var bytes = new MemoryStream();
        using var output = new CodedOutputStream(bytes);
        output.WriteTag(number, WireFormat.WireType.LengthDelimited);
        output.WriteBytes(ByteString.CopyFrom(content));
        output.Flush();
        return bytes.ToArray();
    }

    private static void Mutate(List<byte> bytes, Random random)
    {
        var at = random.Next(bytes.Count);
        switch (random.Next(5))
        {
            case 0:
                bytes[at] ^= (byte)(1 << random.Next(8));
                break;
            case 1:
                bytes[at] = (byte)(random.Next(2) == 0 ? 0xff : 0);
                break;
            case 2:
                bytes.RemoveAt(at);
                break;
            case 3:
                bytes.InsertRange(at, [0xff, 0xff, 0xff, 0xff, (byte)random.Next(256)]);
                break;
            default:
                bytes.InsertRange(at, bytes.GetRange(at, Math.Min(random.Next(20), bytes.Count - at)));
                break;
        }
    }

    private static bool Try(byte[] bytes, string what)
    {
        var into = new PeerFrame();
        try
        {
            PeerCodec.Decode(new ReadOnlySequence<byte>(bytes), into);
        }
        catch (PeerFormatException)
        {
            return false;
        }
        catch (Exception e)
        {
            Assert.Fail($"{what}: {Convert.ToHexString(bytes)}\n{e}");
        }

        var again = new PeerFrame();
        PeerCodec.Decode(new ReadOnlySequence<byte>(PeerCodec.ToProto(into).ToByteArray()), again);
        Assert.Equal(FrameText.Of(into), FrameText.Of(again));
        return true;
    }
}
