using System.Runtime.CompilerServices;
using Flotilla.Data.Cache;

namespace Flotilla.Data.Tests;

public sealed class BufferTableTests
{
    [Theory]
    [InlineData(12)]
    [InlineData(2000)]
    public void The_table_finds_the_last_buffer_of_each_key_that_was_not_removed(int keyCount)
    {
        var table = new BufferTable();
        var periods = new Dictionary<int, int>();
        var random = new Random(1);
        for (var step = 0; step < 50_000; step++)
        {
            var number = random.Next(keyCount);
            var key = BitConverter.GetBytes(number);
            ref var found = ref table.Find(key);
            Assert.Equal(periods.GetValueOrDefault(number, -1), Unsafe.IsNullRef(ref found) ? -1 : found.Period);
            if (random.Next(2) == 0)
            {
                Assert.Equal(periods.Remove(number), table.Remove(key, out _));
            }
            else
            {
                table.Set(new RecordBuffer([.. key, 0], sizeof(int), ValueAt: sizeof(int), ValueBytes: 1, step, IsTreeOutdated: false));
                periods[number] = step;
            }

            if (random.Next(100) == 0)
            {
                table.TrimExcess();
            }

            Assert.Equal(periods.Count, table.Count);
        }
    }
}
