namespace Flotilla.Data.Tests;

public sealed class SameBytesTests
{
    [Fact]
    public void The_hash_of_a_key_depends_on_its_length_and_on_each_of_its_bytes()
    {
        var keys = new List<byte[]>();
        for (var length = 0; length < 50; length++)
        {
            keys.Add(new byte[length]);
            for (var at = 0; at < length; at++)
            {
                keys.Add(new byte[length]);
                keys[^1][at] = 1;
            }
        }

        // The seed is random, so a few collisions are allowed.
        var hashCount = keys.Select(static key => SameBytes.Instance.GetHashCode(key.AsSpan())).Distinct().Count();
        Assert.InRange(hashCount, keys.Count - 3, keys.Count);
    }
}
