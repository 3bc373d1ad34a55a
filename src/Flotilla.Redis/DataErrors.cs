namespace Flotilla.Redis;

/// <summary>Errors in the words of Redis that both replicas and the Redis port give.</summary>
public static class DataErrors
{
    /// <summary>For <c>RENAME</c> and <c>COPY</c>. The pages of a collection belong to its slot.</summary>
    public const string CollectionLeavesSlot = "CROSSSLOT Keys in request don't hash to the same slot. Only a string can change its slot";

    /// <summary>For an unknown or misplaced option.</summary>
    public const string Syntax = "ERR syntax error";

    /// <summary>For an argument or a value that should be a number.</summary>
    public const string NotInteger = "ERR value is not an integer or out of range";

    /// <summary>For a sum beyond 64 bits.</summary>
    public const string Overflow = "ERR increment or decrement would overflow";

    /// <summary>For a record of another type.</summary>
    public const string WrongType = "WRONGTYPE Operation against a key holding the wrong kind of value";

    /// <summary>For too few or too many arguments.</summary>
    public static string WrongCount(string command) => $"ERR wrong number of arguments for '{command}' command";

    /// <summary>
    /// The error for a missing page, which is a bug. Only that collection fails, and it can still be deleted. A crash would instead stop
    /// all replicas at each start.
    /// </summary>
    internal static CommandInterruptedException LostPage() => new("ERR a page of this collection is missing: restore it from a backup");
}
