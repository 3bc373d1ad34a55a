using System.Buffers;
using System.Text;
using Flotilla.Redis;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Clients;

/// <summary>The argument of <c>SELECT</c>: the number of a database, or the name of one.</summary>
/// <param name="Number">The number. It is 0 for a named database, which takes the place of database 0.</param>
/// <param name="Named">The named database; null if the argument is a number.</param>
internal readonly record struct DatabaseChoice(int Number, RedisDatabase? Named = null)
{
    private const string NotOnClusterPort = "ERR SELECT is not allowed in cluster mode";

    private static readonly SearchValues<byte> BytesOfNumbers = SearchValues.Create("-.0123456789"u8);

    /// <summary>Parses the argument. Null if the client can't select it; only then does the error apply.</summary>
    public static DatabaseChoice? Parse(ClientState client, ReadOnlySpan<byte> argument, out string error)
    {
        if (RespInteger.TryParse(argument, out var number))
        {
            error = client.Ends.IsCluster ? NotOnClusterPort : "ERR DB index is out of range";
            return number >= 0 && number < client.DatabaseCount ? new DatabaseChoice((int)number) : null;
        }

        // A malformed number such as 01 or 1.0 must not select an empty database of that name.
        var isName = argument.ContainsAnyExcept(BytesOfNumbers);
        if (!isName || RedisDatabase.Named(Encoding.Latin1.GetString(argument)) is not { } named)
        {
            error = DataErrors.NotInteger;
            return null;
        }

        error = NotOnClusterPort;
        return client.Ends.IsCluster ? null : new DatabaseChoice(Number: 0, named);
    }
}
