namespace Flotilla.Redis;

/// <summary>Bounds the time and memory of one command.</summary>
/// <param name="Steps">The most steps. An element is one step, a search eight.</param>
/// <param name="Bytes">The most bytes of pages that it reads, and of elements that it writes.</param>
internal readonly record struct CommandLimits(int Steps, int Bytes);
