namespace Flotilla.Primitives;

/// <summary>
/// A committed entry holds something that this program cannot apply. The replica must stop: if it skipped the entry,
/// its state would diverge from that of the others.
/// </summary>
/// <param name="what">What is wrong.</param>
/// <param name="offset">The position in the payload, in bytes.</param>
public sealed class MalformedPayloadException(string what, int offset)
    : Exception(
        $"A command entry is malformed at byte {offset}: {what}. "
        + "It was written by a newer or a broken program; this replica cannot apply it."), IMalformed
{
    static Exception IMalformed.At(string what, int offset) => new MalformedPayloadException(what, offset);
}
