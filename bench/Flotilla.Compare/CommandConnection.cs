using System.Globalization;
using System.Text;

namespace Flotilla.Compare;

/// <summary>Sends a Redis command in place of each put. A word such as <c>#1000</c> becomes a random number below that.</summary>
internal sealed class CommandConnection(RedisConnection connection, string[] words) : IConnection
{
    public Task<bool> PutAsync(byte[] key, byte[] value) => connection.RunAsync(Array.ConvertAll(words, static word =>
        Encoding.ASCII.GetBytes(word[0] == '#' ? $"{Random.Shared.Next(int.Parse(word[1..], CultureInfo.InvariantCulture)):D12}" : word)));

    public Task<bool> GetAsync(byte[] key) => throw new NotSupportedException();

    public Task<bool> LoadAsync(IReadOnlyList<byte[]> keys, byte[] value) => throw new NotSupportedException();

    public void Dispose() => connection.Dispose();
}
