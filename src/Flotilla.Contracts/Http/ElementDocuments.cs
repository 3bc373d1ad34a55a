namespace Flotilla.Contracts.Http;

/// <summary>Answer to <c>GET /elements</c>.</summary>
/// <param name="Type"><c>list</c>, <c>set</c>, <c>zset</c>, <c>hash</c> or <c>stream</c>.</param>
/// <param name="Length">The number of all its elements.</param>
/// <param name="Items">Those of this page.</param>
/// <param name="Cursor">Where the next page begins; null on the last one.</param>
public sealed record ElementsResponse(string Type, long Length, IReadOnlyList<ElementDocument> Items, string? Cursor);

/// <summary>An element of a collection. It has only the members of its type.</summary>
public sealed record ElementDocument
{
    /// <summary>The name of a field.</summary>
    public string? Name { get; init; }

    /// <summary>The same if it is not UTF-8.</summary>
    public string? NameBase64 { get; init; }

    /// <summary>An item, a member, or the value of a field.</summary>
    public string? Value { get; init; }

    /// <summary>The same if it is not UTF-8.</summary>
    public string? ValueBase64 { get; init; }

    /// <summary>The score in a sorted set. It is text, since it may be <c>inf</c> or <c>-inf</c>.</summary>
    public string? Score { get; init; }

    /// <summary>The id of a stream's entry.</summary>
    public string? Id { get; init; }

    /// <summary>The fields of that entry.</summary>
    public IReadOnlyList<ElementDocument>? Fields { get; init; }
}
