using Flotilla.Primitives;
using Flotilla.Redis;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Redis;

public sealed class HashValueTests
{
    [Fact]
    public void The_format_on_disk_never_changes()
    {
        var hash = HashValue.Empty();
        Assert.True(hash.Set(B("a"), B("1")));
        Assert.True(hash.Set(B(""), new byte[200]));
        Assert.Equal(
            "FD5DF80CB4733592A71E0BB917516757" + "01" + "02" + "0161" + "0131" + "00" + "C801" + new string('0', 400),
            Convert.ToHexString(hash.Encode()));
    }

    /// <summary>Few changes work on the bytes, and many on a list. Both must give the same.</summary>
    [Fact]
    public void Changes_keep_the_order_of_the_fields()
    {
        var random = new SplitMix64(3);
        var (bytes, model) = (Array.Empty<byte>(), new List<(string Name, string Value)>());
        for (var round = 0; round < 3000; round++)
        {
            var hash = bytes.Length == 0 ? HashValue.Empty() : HashValue.Read(bytes)!;
            for (var changes = random.Below(9); changes > 0; changes--)
            {
                var name = $"{random.Below(12)}".PadRight(random.Chance(0.5) ? 0 : 130);
                var at = model.FindIndex(field => field.Name == name);
                Assert.Equal(at < 0 ? null : model[at].Value, hash.Find(B(name)) is { } found ? Text(found) : null);
                if (random.Chance(0.4))
                {
                    Assert.Equal(at >= 0, hash.Remove(B(name)));
                    model.RemoveAll(field => field.Name == name);
                    continue;
                }

                var value = new string('v', (int)random.Below(200));
                Assert.Equal(at < 0, hash.Set(B(name), B(value)));
                if (at < 0)
                {
                    model.Add((name, value));
                }
                else
                {
                    model[at] = (name, value);
                }
            }

            Assert.Equal(model.Count, hash.Count);
            Assert.Equal(model, hash.Fields.Select(static field => (Text(field.Name), Text(field.Value))));
            bytes = hash.Count == 0 ? [] : hash.Encode();
            Assert.True(hash.Count == 0 || (hash.EncodedBytes == bytes.Length && HashValue.IsSound(bytes)));
        }
    }

    [Fact]
    public void Damaged_bytes_are_no_hash_or_another_one()
    {
        var hash = HashValue.Empty();
        foreach (var i in Enumerable.Range(0, 20))
        {
            hash.Set(B($"{i}"), B(new string('x', 10 * i)));
        }

        var (sound, random) = (hash.Encode(), new SplitMix64(4));
        Assert.All(Enumerable.Range(0, sound.Length), length => Assert.Null(HashValue.Read(sound.AsMemory(0, length))));
        for (var round = 0; round < 5000; round++)
        {
            var damaged = (byte[])sound.Clone();
            damaged[random.Below(damaged.Length)] = (byte)random.Below(256);
            if (HashValue.Read(damaged) is { } read)
            {
                Assert.Equal(read.Count, read.Fields.Count());
            }
        }
    }
}
