namespace Flotilla.Backup.Format;

/// <summary>Recognizes a snapshot of Redis, which only Redis itself reads.</summary>
internal static class RdbFile
{
    /// <summary>Explains what an RDB file is, and how to import it.</summary>
    public const string Advice = "it is a snapshot of Redis (RDB). Let Redis serve it: "
        + "redis-server --port 6390 --dir FOLDER --dbfilename FILE --save '', and then run: flotilla copy-redis redis://127.0.0.1:6390";

    /// <summary>Whether these bytes begin an RDB file. Its version has four digits.</summary>
    public static bool Begins(ReadOnlySpan<byte> head) => head.StartsWith("REDIS00"u8);
}
