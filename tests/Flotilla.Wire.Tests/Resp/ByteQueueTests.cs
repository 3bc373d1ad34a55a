using System.Buffers.Binary;
using Flotilla.Wire.Resp;

namespace Flotilla.Wire.Tests.Resp;

public sealed class ByteQueueTests
{
    [Fact]
    public void A_move_makes_room_for_as_many_bytes_as_it_moves()
    {
        const int waiting = (1 << 14) - 2; // They just fit into an array.
        var queue = default(ByteQueue);
        for (var i = 0; i < 100_000; i++)
        {
            var space = queue.FreeSpace.Length;
            queue.Reserve(sizeof(int));
            Assert.True(queue.FreeSpace.Length == space || queue.FreeSpace.Length >= queue.Length);
            BinaryPrimitives.WriteInt32LittleEndian(queue.FreeSpace, i);
            queue.Add(sizeof(int));
            if (i >= waiting)
            {
                Assert.Equal(i - waiting, BinaryPrimitives.ReadInt32LittleEndian(queue.Bytes));
                queue.Remove(sizeof(int));
            }
        }

        Assert.InRange(queue.FreeSpace.Length, 0, 4 * waiting * sizeof(int));
        queue.Clear();
    }

    [Fact]
    public void A_few_bytes_keep_no_large_array()
    {
        var queue = default(ByteQueue);
        queue.Reserve(1 << 20);
        queue.FreeSpace[5] = 7;
        queue.Add(6);
        queue.Remove(5);
        queue.Trim();
        Assert.Equal([7], queue.Bytes.ToArray());
        Assert.InRange(queue.FreeSpace.Length, 0, 1024);
        queue.Remove(1);
        queue.Trim();
        Assert.Equal(0, queue.FreeSpace.Length);
    }
}
