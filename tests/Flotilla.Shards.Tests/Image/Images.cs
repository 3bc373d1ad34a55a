using System.Buffers;
using Flotilla.Data;
using Flotilla.Shards.Image;
using Flotilla.Shards.State;

namespace Flotilla.Shards.Tests.Image;

/// <summary>Writes images as blocks, and reads them.</summary>
internal static class Images
{
    public static List<byte[]> Blocks(StateImage image)
    {
        var blocks = new List<byte[]>();
        var writer = new ImageWriter(image);
        var buffer = new ArrayBufferWriter<byte>(ImageWriter.MaxBlockBytes);
        while (writer.TryWrite(buffer))
        {
            Assert.InRange(buffer.WrittenCount, 1, ImageWriter.MaxBlockBytes);
            blocks.Add(buffer.WrittenSpan.ToArray());
            buffer.ResetWrittenCount();
        }

        Assert.False(writer.TryWrite(buffer));
        Assert.Equal(0, buffer.WrittenCount);
        return blocks;
    }

    public static ImageReader Read(IEnumerable<byte[]> blocks, IRecordStore? store = null)
    {
        var reader = new ImageReader(store);
        foreach (var block in blocks)
        {
            // The buffer is used again, so the reader must copy what it keeps.
            var copy = (byte[])block.Clone();
            reader.Read(copy);
            copy.AsSpan().Fill(0xAA);
        }

        return reader;
    }

    public static StateMachine Restored(StateMachine machine, IRecordStore? store = null)
    {
        var restored = Read(Blocks(machine.TakeImage(default)), store).Machine;
        restored.Level = machine.Level;
        return restored;
    }
}
