namespace Flotilla.Contracts.Http;

/// <summary>The response to <c>GET /elements</c>: one page of the elements of a Redis collection.</summary>
/// <param name="Type"><c>list</c>, <c>set</c>, <c>zset</c>, <c>hash</c> or <c>stream</c>.</param>
/// <param name="Length">The total number of elements in the collection.</param>
/// <param name="Items">The elements in this page.</param>
/// <param name="Cursor">The cursor of the next page; null on the last page.</param>
public sealed record ElementsResponse(string Type, long Length, IReadOnlyList<ElementDocument> Items, string? Cursor);

/// <summary>An element of a Redis collection. Properties that do not apply to the type of the collection are null.</summary>
public sealed record ElementDocument
{
    /// <summary>Gets the name of a field of a hash or stream entry.</summary>
    public string? Name { get; init; }

    /// <summary>Gets the name of the field in base64, if the name is not UTF-8.</summary>
    public string? NameBase64 { get; init; }

    /// <summary>Gets the list item, the member of a set or sorted set, or the value of a field.</summary>
    public string? Value { get; init; }

    /// <summary>Gets the value in base64, if the value is not UTF-8.</summary>
    public string? ValueBase64 { get; init; }

    /// <summary>Gets the score of a sorted set member. The score is a string because it can be <c>inf</c> or <c>-inf</c>.</summary>
    public string? Score { get; init; }

    /// <summary>Gets the ID of a stream entry.</summary>
    public string? Id { get; init; }

    /// <summary>Gets the fields of a stream entry.</summary>
    public IReadOnlyList<ElementDocument>? Fields { get; init; }
}
