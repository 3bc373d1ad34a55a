using System.IO.Compression;
using Flotilla.Backup.Format;
using Flotilla.Wire.Backups;

namespace Flotilla.Cli.Tests.Backups;

/// <summary>The chunks of a backup are Brotli streams, which all releases decode, but not all of them are compressed.</summary>
public sealed class Compressing_chunks
{
    private readonly ChunkEncoder _encoder = new();
    private readonly Random _random = new(1);

    [Theory]
    [InlineData(1), InlineData(2), InlineData(65_535), InlineData(65_536), InlineData(65_537), InlineData(SectionWriter.ChunkBytes)]
    public void Random_bytes_of_any_length_are_stored_as_they_are(int length)
    {
        var chunk = RandomBytes(length);
        var encoded = Encode(chunk);
        Assert.InRange(encoded.Length - length, 4, 5);
        Assert.True(encoded.AsSpan(^(length + 1)..^1).SequenceEqual(chunk));
    }

    [Fact]
    public void A_single_chunk_that_does_not_shrink_leaves_the_next_one_compressed()
    {
        for (var i = 0; i < 5; i++)
        {
            Assert.False(Shrinks(RandomBytes(1000)));
            Assert.True(Shrinks(new byte[1000]));
        }
    }

    [Fact]
    public void Compression_resumes_within_sixteen_chunks_after_many_that_do_not_shrink()
    {
        Assert.DoesNotContain(true, Enumerable.Range(0, 300).Select(_ => Shrinks(RandomBytes(1000))));
        bool[] shrunk = [.. Enumerable.Range(0, 40).Select(_ => Shrinks(new byte[1000]))];
        Assert.False(shrunk[0]);
        Assert.DoesNotContain(false, shrunk[15..]);
    }

    private bool Shrinks(byte[] chunk) => Encode(chunk).Length < chunk.Length;

    private byte[] RandomBytes(int length)
    {
        var bytes = new byte[length];
        _random.NextBytes(bytes);
        return bytes;
    }

    // Also checks that the result decodes to the chunk.
    private byte[] Encode(byte[] chunk)
    {
        var buffer = new byte[BackupFormat.MaxContentBytes];
        var encoded = buffer[.._encoder.Encode(chunk, buffer)];
        var decoded = new byte[SectionWriter.ChunkBytes];
        Assert.True(BrotliDecoder.TryDecompress(encoded, decoded, out var length));
        Assert.True(decoded.AsSpan(0, length).SequenceEqual(chunk));
        return encoded;
    }
}
