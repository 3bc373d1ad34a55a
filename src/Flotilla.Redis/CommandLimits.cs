namespace Flotilla.Redis;

/// <summary>
/// Bounds the time and memory of one Redis command. Time is counted in steps of work, so that all replicas stop a command at the same
/// point.
/// </summary>
/// <param name="Steps">The most steps. Visiting an element costs one step, and a search in a collection costs eight.</param>
/// <param name="Bytes">The most bytes of pages that the command may read, and separately of elements that it may write.</param>
internal readonly record struct CommandLimits(int Steps, int Bytes);
